// Command kernels generates the AVX2 assembly of package pipeline/vector/kernel. `make generate` runs it.
//
// Each function does the bulk of its work, such as whole blocks of eight values, and its caller does the rest in Go.
package main

import (
	"github.com/mmcloughlin/avo/build"
	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

func main() {
	spreadCodes()
	spreadWords()
	selectRange()
	widen()
	maximum()
	snappy()
	snappyWords()
	build.Generate()
}

func begin(name, signature string) {
	build.TEXT(name, build.NOSPLIT, signature)
	build.Pragma("noescape")
}

func end() {
	build.VZEROUPPER()
	build.RET()
}

func base(slice string) reg.Register   { return build.Load(build.Param(slice).Base(), build.GP64()) }
func length(slice string) reg.Register { return build.Load(build.Param(slice).Len(), build.GP64()) }
func word(name string) reg.Register    { return build.Load(build.Param(name), build.GP64()) }

func at(base, index reg.Register, size uint8) operand.Mem {
	return operand.Mem{Base: base, Index: index, Scale: size}
}

func zero() reg.Register {
	r := build.GP64()
	build.XORQ(r, r)
	return r
}

func zeros() reg.VecVirtual {
	v := build.YMM()
	build.VPXOR(v, v, v)
	return v
}

// broadcast copies a register to all lanes, with VPBROADCASTD or VPBROADCASTQ.
func broadcast(instruction func(...operand.Op), r reg.Register) reg.VecVirtual {
	v := build.YMM()
	build.VMOVQ(r, v.AsX())
	instruction(v.AsX(), v)
	return v
}

// forwards repeats body for i = 0, 8, 16 and so on, up to n.
func forwards(n reg.Register, body func(i reg.Register)) {
	i := zero()
	build.Label("loop")
	build.CMPQ(i, n)
	build.JGE(operand.LabelRef("done"))
	body(i)
	build.ADDQ(operand.Imm(8), i)
	build.JMP(operand.LabelRef("loop"))
	build.Label("done")
}

// backwards lowers i by step and repeats body, until i is not above limit.
func backwards(i, limit reg.Register, step uint64, body func()) {
	build.Label("loop")
	build.CMPQ(i, limit)
	build.JLE(operand.LabelRef("done"))
	build.SUBQ(operand.Imm(step), i)
	body()
	build.JMP(operand.LabelRef("loop"))
	build.Label("done")
}

// lookUp returns the eight lanes that a table has for a mask, and the number of bits in the mask.
func lookUp(table reg.Register, mask reg.GPVirtual) (lanes reg.VecVirtual, count reg.GPVirtual) {
	lanes, count = build.YMM(), build.GP64()
	build.VPMOVZXBD(at(table, mask, 8), lanes)
	build.POPCNTQ(mask, count)
	return lanes, count
}

func spreadCodes() {
	begin("spreadCodesAVX2", "func(values []int32, n int, present []byte, null int64, table *[256][8]byte)")
	values, row, n, present, table := base("values"), length("values"), word("n"), base("present"), word("table")
	nulls, none := broadcast(build.VPBROADCASTD, word("null")), zeros()
	backwards(row, n, 8, func() {
		isPresent, mask := build.YMM(), build.GP64()
		build.VPMOVZXBD(at(present, row, 1), isPresent)
		build.VPCMPGTD(none, isPresent, isPresent)
		build.VMOVMSKPS(isPresent, mask.As32())
		block, count := lookUp(table, mask)
		build.SUBQ(count, n)
		build.VPERMD(at(values, n, 4), block, block)
		build.VPBLENDVB(isPresent, block, nulls, block)
		build.VMOVDQU(block, at(values, row, 4))
	})
	end()
}

func spreadWords() {
	begin("spreadWordsAVX2", "func(values []int64, n int, present []byte, table *[16][8]byte)")
	values, row, n, present, table := base("values"), length("values"), word("n"), base("present"), word("table")
	none := zeros()
	backwards(row, n, 4, func() {
		isPresent, mask := build.YMM(), build.GP64()
		build.VPMOVZXBQ(at(present, row, 1), isPresent)
		build.VPCMPGTQ(none, isPresent, isPresent)
		build.VMOVMSKPD(isPresent, mask.As32())
		block, count := lookUp(table, mask)
		build.SUBQ(count, n)
		build.VPERMD(at(values, n, 8), block, block)
		build.VPAND(isPresent, block, block)
		build.VMOVDQU(block, at(values, row, 8))
	})
	end()
}

// selectRange has only signed comparisons, so the caller flips the sign bits of low and limit.
func selectRange() {
	begin("selectRangeAVX2", "func(dst []int32, words []int64, low, limit int64, table *[256][8]byte) (n int)")
	dst, words, table, n := base("dst"), base("words"), word("table"), zero()
	low, limit := broadcast(build.VPBROADCASTQ, word("low")), broadcast(build.VPBROADCASTQ, word("limit"))
	outside := func(block operand.Mem) reg.GPVirtual {
		distances, mask := build.YMM(), build.GP64()
		build.VMOVDQU(block, distances)
		build.VPSUBQ(low, distances, distances)
		build.VPCMPGTQ(limit, distances, distances)
		build.VMOVMSKPD(distances, mask.As32())
		return mask
	}
	forwards(length("words"), func(i reg.Register) {
		mask, upper := outside(at(words, i, 8)), outside(at(words, i, 8).Offset(32))
		build.SHLQ(operand.Imm(4), upper)
		build.ORQ(upper, mask)
		build.XORQ(operand.U32(0xff), mask)
		rows, count := lookUp(table, mask)
		build.VPADDD(broadcast(build.VPBROADCASTD, i), rows, rows)
		build.VMOVDQU(rows, at(dst, n, 4))
		build.ADDQ(count, n)
	})
	build.Store(n, build.ReturnIndex(0))
	end()
}

func widen() {
	begin("widenAVX2", "func(dst []uint64, src []int32)")
	dst, src := base("dst"), base("src")
	forwards(length("dst"), func(i reg.Register) {
		for half := range 2 {
			block := build.YMM()
			build.VPMOVSXDQ(at(src, i, 4).Offset(16*half), block)
			build.VMOVDQU(block, at(dst, i, 8).Offset(32*half))
		}
	})
	end()
}

func maximum() {
	begin("maxCodesAVX2", "func(lanes *[8]uint32, codes []int32)")
	codes, greatest := base("codes"), zeros()
	forwards(length("codes"), func(i reg.Register) { build.VPMAXUD(at(codes, i, 4), greatest, greatest) })
	build.VMOVDQU(greatest, operand.Mem{Base: word("lanes")})
	end()
}
