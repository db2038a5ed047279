package ops

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"
)

// Matcher reports whether texts match a regular expression. It is safe for concurrent use.
//
// It reads ASCII texts with a deterministic automaton, which takes one lookup a byte and is many times faster than package regexp
// (BenchmarkMatch). That package judges other texts, and all texts if the expression has no small automaton.
type Matcher struct {
	re     *regexp.Regexp
	prefix string // what each match begins with, if a match may begin anywhere
	start  uint8
	next   [][256]uint8 // by state and byte
	atEnd  [256]bool    // by state: a text that ends here matches
	// shifts is next for an automaton of few states, else nil. The word of a byte has six bits for each state, and a state is
	// the place of its bits. So a step is one shift, which waits for no lookup and needs no branch.
	shifts *[256]uint64
}

const (
	stateBits   = 6
	leastPrefix = 3
)

// The states in which the automaton stops.
const (
	undecided = iota
	failed
	matched
	firstState
)

// maxInstructions bounds the time that building an automaton takes.
const maxInstructions = 512

// MustMatcher compiles an expression. Like regexp.MustCompile, it panics if the expression is wrong.
func MustMatcher(pattern string) *Matcher {
	m := &Matcher{re: regexp.MustCompile(pattern), next: make([][256]uint8, firstState)}
	if parsed, err := syntax.Parse(pattern, syntax.Perl); err == nil {
		if prog, err := syntax.Compile(parsed.Simplify()); err == nil && len(prog.Inst) <= maxInstructions && !slices.ContainsFunc(prog.Inst, looksAround) {
			(&automaton{Matcher: m, prog: prog, numbers: map[string]uint8{}}).build()
			if !slices.ContainsFunc(prog.Inst, func(in syntax.Inst) bool { return in.Op == syntax.InstEmptyWidth }) {
				m.prefix, _ = m.re.LiteralPrefix()
			}
		}
	}
	if len(m.next) <= 64/stateBits {
		m.shifts = m.pack()
	}
	return m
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

// looksAround reports whether an instruction asks for a boundary of a word or line.
func looksAround(in syntax.Inst) bool {
	return in.Op == syntax.InstEmptyWidth && syntax.EmptyOp(in.Arg)&^(syntax.EmptyBeginText|syntax.EmptyEndText) != 0
}

// MatchString reports whether s contains a match.
func (m *Matcher) MatchString(s string) bool {
	if len(m.prefix) >= leastPrefix { // Package strings finds it many bytes at a time.
		at := strings.Index(s, m.prefix)
		if at < 0 {
			return false
		}
		s = s[at:]
	}
	var state uint8
	if m.shifts != nil {
		state = m.shift(s)
	} else {
		state = m.walk(s)
	}
	if state == undecided {
		return m.re.MatchString(s)
	}
	return state == matched || m.atEnd[state]
}

// shift returns the state after a text, using shifts.
func (m *Matcher) shift(s string) uint8 {
	t, at := m.shifts, uint64(m.start)*stateBits
	for ; len(s) >= 8 && at&63 >= firstState*stateBits; s = s[8:] {
		at = t[s[3]] >> (t[s[2]] >> (t[s[1]] >> (t[s[0]] >> (at & 63) & 63) & 63) & 63)
		at = t[s[7]] >> (t[s[6]] >> (t[s[5]] >> (t[s[4]] >> (at & 63) & 63) & 63) & 63)
	}
	// More than seven bytes are left only if the automaton has stopped, and then no byte changes its state.
	for i := range min(len(s), 7) {
		at = t[s[i]] >> (at & 63)
	}
	return uint8(at&63) / stateBits
}

// walk returns the state after a text, using next.
func (m *Matcher) walk(s string) uint8 {
	state, next := m.start, &m.next[m.start]
	if state < firstState {
		return state
	}
	for i := range len(s) {
		// While the state stays, the processor need not wait for one lookup before the next.
		if to := next[s[i]]; to != state {
			if state = to; state < firstState {
				break
			}
			next = &m.next[state]
		}
	}
	return state
}

// automaton builds the tables of a Matcher by the subset construction: a state is a set of instructions.
type automaton struct {
	*Matcher
	prog    *syntax.Prog
	sets    [][]uint32 // by state
	numbers map[string]uint8
}

func (a *automaton) build() {
	a.sets = make([][]uint32, firstState)
	a.atEnd[matched] = true
	begin := []uint32{uint32(a.prog.Start)}
	if a.start = a.state(a.closure(begin, syntax.EmptyBeginText)); a.start >= firstState {
		// No later byte may lead back here, because only the empty text begins and ends at one place.
		a.atEnd[a.start] = a.re.MatchString("")
		clear(a.numbers)
	}
	for state := firstState; state < len(a.sets); state++ {
		var before []uint32
		for c := range rune(utf8.RuneSelf) {
			after := slices.Clone(begin) // a match can begin at any byte
			for _, pc := range a.sets[state] {
				if in := &a.prog.Inst[pc]; in.Op != syntax.InstEmptyWidth && in.MatchRune(c) {
					after = append(after, in.Out)
				}
			}
			var to uint8
			if slices.Equal(after, before) {
				to = a.next[state][c-1]
			} else {
				to = a.state(a.closure(after, 0))
			}
			a.next[state][c], before = to, after
		}
	}
}

// state returns the number of a set. It is undecided once all numbers are taken.
func (a *automaton) state(set []uint32) uint8 {
	key := fmt.Sprint(set)
	number, known := a.numbers[key]
	switch {
	case len(set) == 0:
		return failed
	case a.matches(set):
		return matched
	case known || len(a.sets) == len(a.atEnd):
		return number
	}
	number = uint8(len(a.sets))
	a.numbers[key], a.atEnd[number] = number, a.matches(a.closure(set, syntax.EmptyEndText))
	a.sets, a.next = append(a.sets, set), append(a.next, [256]uint8{})
	return number
}

func (a *automaton) matches(set []uint32) bool {
	return slices.ContainsFunc(set, func(pc uint32) bool { return a.prog.Inst[pc].Op == syntax.InstMatch })
}

// closure follows the instructions that read nothing, at a place where some conditions hold. It returns those that read a
// character, match, or wait for the end of the text.
func (a *automaton) closure(from []uint32, holds syntax.EmptyOp) (set []uint32) {
	seen, todo := make([]bool, len(a.prog.Inst)), slices.Clone(from)
	for len(todo) > 0 {
		pc := todo[len(todo)-1]
		if todo = todo[:len(todo)-1]; seen[pc] {
			continue
		}
		seen[pc] = true
		switch in := &a.prog.Inst[pc]; in.Op {
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			todo = append(todo, in.Out, in.Arg)
		case syntax.InstCapture, syntax.InstNop:
			todo = append(todo, in.Out)
		case syntax.InstEmptyWidth:
			if lacks := syntax.EmptyOp(in.Arg) &^ holds; lacks == 0 {
				todo = append(todo, in.Out)
			} else if lacks == syntax.EmptyEndText {
				set = append(set, pc)
			}
		default:
			set = append(set, pc)
		}
	}
	slices.Sort(set)
	return set
}
