package kernel

import (
	"math"
	"slices"

	"golang.org/x/sys/cpu"
)

// The tables have the lanes for a permutation, by the mask of the selected rows.
var (
	spreadLanes, selectedLanes [256][8]byte
	spreadWordLanes            [16][8]byte
)

func init() {
	if !cpu.X86.HasAVX2 || !cpu.X86.HasPOPCNT || !cpu.X86.HasBMI2 {
		return
	}
	for mask := range spreadLanes {
		var n byte
		for row := range byte(8) {
			spreadLanes[mask][row], selectedLanes[mask][n] = n, row
			n += byte(mask) >> row & 1
		}
	}
	for mask := range spreadWordLanes {
		for lane := range 8 {
			spreadWordLanes[mask][lane] = 2*spreadLanes[mask][lane/2] + byte(lane%2)
		}
	}
	snappyTable.fill()
	fastest = set{spreadCodes: spreadCodeBlocks, spreadWords: spreadWordBlocks, selectRange: selectBlocks, widen: widenBlocks, maxCode: maxOfBlocks, snappy: snappyBlocks}
}

// inBlocks returns how many of n values are in whole blocks.
func inBlocks(n int) int { return n &^ 7 }

func spreadCodeBlocks(values []int32, n int, present []byte, null int32) {
	whole := inBlocks(len(values))
	n = spreadRows(values, whole, n, present, null)
	spreadCodesAVX2(values[:whole], n, present, int64(null), &spreadLanes)
}

func spreadWordBlocks(values []int64, n int, present []byte) {
	whole := inBlocks(len(values))
	n = spreadRows(values, whole, n, present, 0)
	spreadWordsAVX2(values[:whole], n, present, &spreadWordLanes)
}

func selectBlocks(dst []int32, words []int64, low, high int64) int {
	whole := inBlocks(len(words))
	n := selectRangeAVX2(dst, words[:whole], low^math.MinInt64, (high-low)^math.MinInt64, &selectedLanes)
	return selectRows(dst, n, words, whole, low, high)
}

func widenBlocks(dst []uint64, src []int32) {
	whole := inBlocks(len(src))
	widenAVX2(dst[:whole], src)
	widen(dst[whole:], src[whole:])
}

func maxOfBlocks(codes []int32) uint32 {
	var lanes [8]uint32
	whole := inBlocks(len(codes))
	maxCodesAVX2(&lanes, codes[:whole])
	return max(slices.Max(lanes[:]), maxCode(codes[whole:]))
}
