package ops

import (
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf8"
)

// alphabet maps characters to the at most 256 symbols that a DFA reads. An ASCII character is its own symbol. Other
// characters share a symbol if the pattern does not distinguish them.
type alphabet struct {
	examples []rune // a character for each symbol
	short    [shortRunes]uint8
	// The characters from starts[i] up to starts[i+1] have symbols[i].
	starts  []rune
	symbols []uint8
}

// unknownSymbol stands for the characters for which no symbol is left. It has no transitions.
const unknownSymbol = 255

func readsRune(in *syntax.Inst) bool { return in.Op >= syntax.InstRune }

func newAlphabet(prog *syntax.Prog) *alphabet {
	a, known := &alphabet{starts: rangeStarts(prog)}, map[string]uint8{}
	for r := range rune(utf8.RuneSelf) {
		a.examples, a.short[r] = append(a.examples, r), uint8(r)
	}
	accepted := make([]byte, len(prog.Inst))
	for _, r := range a.starts {
		for pc := range prog.Inst {
			if accepted[pc] = 0; readsRune(&prog.Inst[pc]) && prog.Inst[pc].MatchRune(r) {
				accepted[pc] = 1
			}
		}
		symbol, ok := known[string(accepted)]
		if !ok {
			if symbol = uint8(len(a.examples)); symbol != unknownSymbol {
				a.examples, known[string(accepted)] = append(a.examples, r), symbol
			}
		}
		a.symbols = append(a.symbols, symbol)
	}
	for r := rune(utf8.RuneSelf); r < shortRunes; r++ {
		a.short[r] = a.search(r)
	}
	return a
}

// rangeStarts returns the characters beyond ASCII that some instruction may treat differently from their predecessor.
func rangeStarts(prog *syntax.Prog) []rune {
	starts := []rune{utf8.RuneSelf}
	for _, in := range prog.Inst {
		for i, r := range in.Rune {
			starts = append(starts, r+rune(i%2))
		}
		if len(in.Rune) == 1 { // A single character may ignore case.
			starts = append(starts, in.Rune[0]+1)
			for r := unicode.SimpleFold(in.Rune[0]); r != in.Rune[0]; r = unicode.SimpleFold(r) {
				starts = append(starts, r, r+1)
			}
		}
	}
	slices.Sort(starts)
	return slices.Compact(starts[slices.Index(starts, utf8.RuneSelf):])
}

// search returns the symbol of a character that is not ASCII.
func (a *alphabet) search(r rune) uint8 {
	if last := len(a.starts) - 1; r >= a.starts[last] {
		return a.symbols[last]
	}
	after, _ := slices.BinarySearch(a.starts, r+1)
	return a.symbols[after-1]
}
