package columns

import (
	"encoding/binary"
	"slices"
	"unicode/utf8"
)

// The states of an automaton for UTF-8 (RFC 3629, section 4). Each is the position of six bits in an element of
// utf8Steps, which hold the next state. A step is then a single shift. utf8.Valid branches on each character, which
// is several times slower for text that mixes ASCII with other scripts.
const (
	utf8Invalid = 6 * iota
	utf8Start
	utf8Needs1
	utf8Needs2
	utf8Needs3
	utf8AfterE0
	utf8AfterED
	utf8AfterF0
	utf8AfterF4
)

var utf8Steps = func() (steps [256]uint64) {
	for _, t := range []struct{ from, low, high, to uint64 }{
		{utf8Start, 0x00, 0x7f, utf8Start},
		{utf8Start, 0xc2, 0xdf, utf8Needs1},
		{utf8Start, 0xe0, 0xe0, utf8AfterE0},
		{utf8Start, 0xe1, 0xec, utf8Needs2},
		{utf8Start, 0xed, 0xed, utf8AfterED},
		{utf8Start, 0xee, 0xef, utf8Needs2},
		{utf8Start, 0xf0, 0xf0, utf8AfterF0},
		{utf8Start, 0xf1, 0xf3, utf8Needs3},
		{utf8Start, 0xf4, 0xf4, utf8AfterF4},
		{utf8Needs1, 0x80, 0xbf, utf8Start},
		{utf8Needs2, 0x80, 0xbf, utf8Needs1},
		{utf8Needs3, 0x80, 0xbf, utf8Needs2},
		{utf8AfterE0, 0xa0, 0xbf, utf8Needs1},
		{utf8AfterED, 0x80, 0x9f, utf8Needs1},
		{utf8AfterF0, 0x90, 0xbf, utf8Needs2},
		{utf8AfterF4, 0x80, 0x8f, utf8Needs2},
	} {
		for c := t.low; c <= t.high; c++ {
			steps[c] |= t.to << t.from
		}
	}
	return steps
}()

// AllValidUTF8 reports whether data is valid UTF-8, and no offset is inside a character.
func AllValidUTF8(data []byte, offsets []uint32) bool {
	state, isASCII, rest, steps := uint64(utf8Start), true, data, &utf8Steps
	for le := binary.LittleEndian; len(rest) >= 32; rest = rest[32:] {
		if (le.Uint64(rest)|le.Uint64(rest[8:])|le.Uint64(rest[16:])|le.Uint64(rest[24:]))&0x8080808080808080 == 0 {
			state = steps[0] >> (state & 63)
			continue
		}
		isASCII = false
		for block, i := (*[32]byte)(rest), 0; i <= 28; i += 4 {
			state = steps[block[i+1]] >> (steps[block[i]] >> (state & 63) & 63)
			state = steps[block[i+3]] >> (steps[block[i+2]] >> (state & 63) & 63)
		}
	}
	for _, c := range rest {
		state, isASCII = steps[c]>>(state&63), isASCII && c < utf8.RuneSelf
	}
	splitsRune := func(end uint32) bool { return int(end) < len(data) && !utf8.RuneStart(data[end]) }
	return state&63 == utf8Start && (isASCII || !slices.ContainsFunc(offsets, splitsRune))
}
