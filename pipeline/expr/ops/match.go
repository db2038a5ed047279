package ops

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"
)

// Matcher tests strings against a regular expression. It is safe for concurrent use.
//
// It uses a deterministic finite automaton (DFA), which takes one lookup per character and is many times faster than
// package regexp (BenchmarkMatch). It falls back to package regexp if the expression has no small DFA. The DFA ignores
// word and line boundaries, so package regexp also confirms the matches of an expression that has them.
type Matcher struct {
	re            *regexp.Regexp
	prefix        string // literal prefix of every match; set only for unanchored patterns
	alphabet      *alphabet
	hasBoundaries bool
	start         uint8
	next          [][256]uint8 // transitions, indexed by state and symbol
	matchesAtEnd  [256]bool    // whether a string that ends in each state matches
	// shifts is a packed form of next for a DFA with few states, and nil otherwise. The word for each symbol has
	// six bits per state, and a state is represented by the offset of its bits. A transition is therefore a single
	// shift, with no branch and no lookup that depends on the previous state.
	shifts *[256]uint64
}

const (
	stateBits    = 6
	minPrefixLen = 3
)

// Terminal states. Ordinary states are numbered from firstState.
const (
	undecided = iota
	failed
	matched
	firstState
)

// maxInstructions limits the size of the regexp program, which bounds the time to build a DFA.
const maxInstructions = 512

// MustMatcher compiles a regular expression. Like regexp.MustCompile, it panics if the expression is invalid.
func MustMatcher(pattern string) *Matcher {
	m := &Matcher{re: regexp.MustCompile(pattern), next: make([][256]uint8, firstState)}
	prog := smallProgram(pattern)
	if prog == nil {
		return m
	}
	if !slices.ContainsFunc(prog.Inst, func(in syntax.Inst) bool { return in.Op == syntax.InstEmptyWidth }) {
		m.prefix, _ = m.re.LiteralPrefix()
	}
	for pc, in := range prog.Inst {
		if isBoundaryAssertion(in) {
			prog.Inst[pc].Op, m.hasBoundaries = syntax.InstNop, true
		}
	}
	m.alphabet = newAlphabet(prog)
	(&dfaBuilder{Matcher: m, prog: prog, states: map[string]uint8{}}).build()
	if len(m.next) <= 64/stateBits {
		m.shifts = m.pack()
	}
	return m
}

// smallProgram compiles a valid expression. It returns nil if the program is too large.
func smallProgram(pattern string) *syntax.Prog {
	if parsed, err := syntax.Parse(pattern, syntax.Perl); err == nil {
		if prog, err := syntax.Compile(parsed.Simplify()); err == nil && len(prog.Inst) <= maxInstructions {
			return prog
		}
	}
	return nil
}

func (m *Matcher) pack() *[256]uint64 {
	var shifts [256]uint64
	for state := range m.next {
		for c, to := range &m.next[state] {
			if state < firstState {
				to = uint8(state)
			}
			shifts[c] |= uint64(to) * stateBits << (state * stateBits)
		}
	}
	return &shifts
}

// isBoundaryAssertion reports whether an instruction asserts a word or line boundary.
func isBoundaryAssertion(in syntax.Inst) bool {
	return in.Op == syntax.InstEmptyWidth && syntax.EmptyOp(in.Arg)&^(syntax.EmptyBeginText|syntax.EmptyEndText) != 0
}

// MatchString reports whether s contains a match.
func (m *Matcher) MatchString(s string) bool {
	if len(m.prefix) >= minPrefixLen { // strings.Index searches many bytes at a time.
		at := strings.Index(s, m.prefix)
		if at < 0 {
			return false
		}
		s = s[at:]
	}
	state := m.run(s)
	if state == undecided || m.hasBoundaries && m.matchesAtEnd[state] {
		return m.re.MatchString(s)
	}
	return m.matchesAtEnd[state]
}

// mayMatch is false only if s contains no match. It never uses package regexp.
func (m *Matcher) mayMatch(s string) bool {
	state := m.run(s)
	return state == undecided || m.matchesAtEnd[state]
}

// run returns the DFA's final state.
func (m *Matcher) run(s string) uint8 {
	if m.shifts != nil {
		return m.walk(m.shift(s))
	}
	return m.walk(m.start, s)
}

// shift runs the DFA over the leading ASCII characters of s using shifts. It returns the state and the remaining text.
func (m *Matcher) shift(s string) (state uint8, rest string) {
	t, stateOffset := m.shifts, uint64(m.start)*stateBits
	for ; startsWithASCII(s) && stateOffset&63 >= firstState*stateBits; s = s[8:] {
		stateOffset = t[s[3]] >> (t[s[2]] >> (t[s[1]] >> (t[s[0]] >> (stateOffset & 63) & 63) & 63) & 63)
		stateOffset = t[s[7]] >> (t[s[6]] >> (t[s[5]] >> (t[s[4]] >> (stateOffset & 63) & 63) & 63) & 63)
	}
	i := 0
	for ; i < min(len(s), 7) && s[i] < utf8.RuneSelf; i++ {
		stateOffset = t[s[i]] >> (stateOffset & 63)
	}
	return uint8(stateOffset&63) / stateBits, s[i:]
}

// walk runs the DFA over s using next, and returns the final state.
func (m *Matcher) walk(state uint8, s string) uint8 {
	if state < firstState {
		return state
	}
	next, a := &m.next[state], m.alphabet
	for i := 0; i < len(s); i++ {
		symbol := s[i]
		switch {
		case symbol < utf8.RuneSelf:
		case symbol-0xc2 < 0xe0-0xc2 && i+1 < len(s) && !utf8.RuneStart(s[i+1]):
			i++
			symbol = a.short[uint(symbol&0x1f)<<6|uint(s[i]&0x3f)]
		default:
			r, size := utf8.DecodeRuneInString(s[i:])
			symbol, i = a.search(r), i+size-1
		}
		// While the state is unchanged, the CPU does not have to wait for one lookup before it starts the next.
		if to := next[symbol]; to != state {
			if state = to; state < firstState {
				break
			}
			next = &m.next[state]
		}
	}
	return state
}

// dfaBuilder builds the tables of a Matcher by subset construction, in which each state is a set of instructions.
type dfaBuilder struct {
	*Matcher
	prog   *syntax.Prog
	sets   [][]uint32 // indexed by state
	states map[string]uint8
}

func (a *dfaBuilder) build() {
	a.sets = make([][]uint32, firstState)
	a.matchesAtEnd[matched] = true
	begin := []uint32{uint32(a.prog.Start)}
	if a.start = a.state(closure(a.prog, begin, syntax.EmptyBeginText)); a.start >= firstState {
		// The start state is special, because it is the only state in which both ^ and $ can hold (for the empty
		// string). Remove it from the map, so that a later state with the same instructions gets its own number.
		a.matchesAtEnd[a.start] = a.re.MatchString("")
		clear(a.states)
	}
	for state := firstState; state < len(a.sets); state++ {
		var prevTargets []uint32
		for c, example := range a.alphabet.examples {
			targets := slices.Clone(begin) // a match can start at any character
			for _, pc := range a.sets[state] {
				if in := &a.prog.Inst[pc]; in.Op != syntax.InstEmptyWidth && in.MatchRune(example) {
					targets = append(targets, in.Out)
				}
			}
			var to uint8
			if slices.Equal(targets, prevTargets) {
				to = a.next[state][c-1]
			} else {
				to = a.state(closure(a.prog, targets, 0))
			}
			a.next[state][c], prevTargets = to, targets
		}
	}
}

// state returns the state for a set of instructions, adding one if needed. It returns undecided once all state
// numbers are in use.
func (a *dfaBuilder) state(set []uint32) uint8 {
	key := fmt.Sprint(set)
	number, known := a.states[key]
	switch {
	case len(set) == 0:
		return failed
	case a.matches(set):
		return matched
	case known || len(a.sets) == len(a.matchesAtEnd):
		return number
	}
	number = uint8(len(a.sets))
	a.states[key], a.matchesAtEnd[number] = number, a.matches(closure(a.prog, set, syntax.EmptyEndText))
	a.sets, a.next = append(a.sets, set), append(a.next, [256]uint8{})
	return number
}

func (a *dfaBuilder) matches(set []uint32) bool {
	return slices.ContainsFunc(set, func(pc uint32) bool { return a.prog.Inst[pc].Op == syntax.InstMatch })
}

// closure follows the instructions that consume no input, at a position where the assertions in satisfied are true.
// It returns the instructions that consume a character, match, or wait for the end of the text.
func closure(prog *syntax.Prog, from []uint32, satisfied syntax.EmptyOp) (set []uint32) {
	seen, todo := make([]bool, len(prog.Inst)), slices.Clone(from)
	for len(todo) > 0 {
		pc := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		if seen[pc] {
			continue
		}
		seen[pc] = true
		switch in := &prog.Inst[pc]; in.Op {
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			todo = append(todo, in.Out, in.Arg)
		case syntax.InstCapture, syntax.InstNop:
			todo = append(todo, in.Out)
		case syntax.InstEmptyWidth:
			if unmet := syntax.EmptyOp(in.Arg) &^ satisfied; unmet == 0 {
				todo = append(todo, in.Out)
			} else if unmet == syntax.EmptyEndText {
				set = append(set, pc)
			}
		default:
			set = append(set, pc)
		}
	}
	slices.Sort(set)
	return set
}
