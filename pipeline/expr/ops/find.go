package ops

import (
	"iter"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"
)

// Finder finds the matches of a regular expression and their groups, with the same results as package regexp. It is
// not safe for concurrent use.
//
// It backtracks without recording the states that it has visited, and scans a repeated character class in one loop,
// which is faster for ordinary patterns (BenchmarkFind). To keep the time linear, it hands a text over to
// package regexp after a fixed number of steps for each byte.
type Finder struct {
	re       *regexp.Regexp
	insts    []instruction
	start    uint32
	anchored bool
	prefix   string
	canStart [256]bool // by the first byte of a match
	// leading is the character that the pattern starts by repeating, or nil. If no match starts at the beginning of a run
	// of that character, none starts within it.
	leading *instruction
	// filter rules out texts without a match. It is built once there have been enough of those.
	filter *Matcher
	misses int

	match   []int
	choices []choice
	steps   int // the remaining number
	// attempt counts the positions at which a match was tried. firstAttempt is the first one of the current search.
	attempt, firstAttempt int
}

type instruction struct {
	*syntax.Inst
	// accepts caches MatchRune for the short characters: 0 is unknown, and the others are yes and no.
	accepts *[shortRunes]uint8
	// loops is true for the choice of a greedy repetition of one character.
	loops bool
	// The loop has last read the text from scanned[0] to scanned[1], in the attempt with this number.
	scanned [2]int
	attempt int
}

const yes, no = 1, 2

// choice continues at pc with each position from pos down to lowest. If lowest is negative, it restores the capture
// with the number pc instead.
type choice struct {
	pc          uint32
	pos, lowest int
}

const (
	stepsPerByte    = 32
	missesForFilter = 16
	maxChoices      = 1 << 16
)

// NewFinder compiles a regular expression.
func NewFinder(pattern string) (*Finder, error) {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	f, prog := &Finder{re: re, match: make([]int, 2*re.NumSubexp()+2)}, smallProgram(pattern)
	if prog == nil {
		return f, nil
	}
	for pc := range prog.Inst {
		in := instruction{Inst: &prog.Inst[pc]}
		if readsRune(in.Inst) {
			in.accepts = new([shortRunes]uint8)
		}
		in.loops = in.Op == syntax.InstAlt && readsRune(&prog.Inst[in.Out]) && prog.Inst[in.Out].Out == uint32(pc)
		f.insts = append(f.insts, in)
	}
	f.start, f.anchored = uint32(prog.Start), prog.StartCond()&syntax.EmptyBeginText != 0
	if first := f.afterCaptures(f.start); first.loops {
		f.leading = &f.insts[first.Out]
	} else if next := &f.insts[first.Out]; next.loops && &f.insts[next.Out] == first {
		f.leading = first
	}
	f.prefix, _ = prog.Prefix()
	for _, pc := range closure(prog, []uint32{f.start}, ^syntax.EmptyOp(0)) {
		for b := range f.canStart {
			f.canStart[b] = f.canStart[b] || b >= utf8.RuneSelf || !readsRune(&prog.Inst[pc]) || prog.Inst[pc].MatchRune(rune(b))
		}
	}
	return f, nil
}

func (f *Finder) afterCaptures(pc uint32) *instruction {
	for f.insts[pc].Op == syntax.InstCapture {
		pc = f.insts[pc].Out
	}
	return &f.insts[pc]
}

// Find returns the first match as regexp.Regexp.FindStringSubmatchIndex does. It is valid until the next call.
func (f *Finder) Find(s string) []int {
	f.begin(s)
	if f.search(s, 0) {
		return f.match
	} else if f.steps < 0 {
		return f.re.FindStringSubmatchIndex(s)
	}
	return nil
}

// All returns the matches as regexp.Regexp.FindAllStringSubmatchIndex does. Each is valid until the next one.
func (f *Finder) All(s string) iter.Seq[[]int] {
	return func(yield func([]int) bool) { f.each(s, yield) }
}

func (f *Finder) each(s string, yield func([]int) bool) {
	f.begin(s)
	found := 0
	for pos, end := 0, -1; pos <= len(s) && f.search(s, pos); {
		if f.match[1] != end { // An empty match directly after another one does not count.
			if found++; !yield(f.match) {
				return
			}
		}
		if pos, end = f.match[1], f.match[1]; end == f.match[0] {
			pos = nextCharacter(s, pos)
		}
	}
	if f.steps >= 0 {
		return
	}
	for _, match := range f.re.FindAllStringSubmatchIndex(s, -1)[found:] {
		if !yield(match) {
			return
		}
	}
}

func (f *Finder) begin(s string) {
	if f.steps = stepsPerByte*len(s) + len(f.insts); f.insts == nil {
		f.steps = -1
	}
}

func nextCharacter(s string, pos int) int {
	_, size := utf8.DecodeRuneInString(s[pos:])
	return pos + max(size, 1)
}

// search sets f.match to the first match from pos on. If it runs out of steps, it returns false.
func (f *Finder) search(s string, pos int) bool {
	for i := range f.match {
		f.match[i] = -1
	}
	if f.firstAttempt = f.attempt + 1; f.anchored {
		return pos == 0 && f.matchAt(s, 0)
	}
	isFirst := pos == 0
	if isFirst && f.filter != nil && !f.filter.mayMatch(s) {
		return false
	}
	for ; pos <= len(s) && f.steps >= 0; pos = nextCharacter(s, pos) {
		if f.prefix != "" {
			skipped := strings.Index(s[pos:], f.prefix)
			if pos += skipped; skipped < 0 {
				return false
			}
		}
		for pos < len(s) && !f.canStart[s[pos]] {
			pos++
		}
		if f.matchAt(s, pos) {
			return true
		}
		if f.leading != nil {
			pos = f.leading.readAll(s, pos)
		}
	}
	if isFirst {
		if f.misses++; f.misses == missesForFilter {
			f.filter = MustMatcher(f.re.String())
		}
	}
	return false
}

func (f *Finder) matchAt(s string, pos int) bool {
	f.match[0], f.choices, f.attempt = pos, f.choices[:0], f.attempt+1
	if f.follow(s, f.start, pos) {
		return true
	}
	for len(f.choices) > 0 && f.steps >= 0 {
		last := len(f.choices) - 1
		c := f.choices[last]
		if c.lowest >= 0 && c.pos > c.lowest {
			_, size := utf8.DecodeLastRuneInString(s[c.lowest:c.pos])
			f.choices[last].pos -= size
		} else {
			f.choices = f.choices[:last]
		}
		if c.lowest < 0 {
			f.match[c.pc] = c.pos
		} else if f.follow(s, c.pc, c.pos) {
			return true
		}
	}
	return false
}

// follow takes the preferred way from an instruction, and records the other ways.
func (f *Finder) follow(s string, pc uint32, pos int) bool {
	for f.steps--; f.steps >= 0; f.steps-- {
		in := &f.insts[pc]
		switch pc = in.Out; {
		case in.accepts != nil:
			size := in.read(s[pos:])
			if pos += size; size == 0 {
				return false
			}
		case len(f.choices) > maxChoices:
			f.steps = 0
		case in.loops:
			f.loop(s, in, pos)
			return false
		case in.Op == syntax.InstAlt:
			f.choices = append(f.choices, choice{in.Arg, pos, pos})
		case in.Op == syntax.InstCapture:
			f.choices, f.match[in.Arg] = append(f.choices, choice{in.Arg, f.match[in.Arg], -1}), pos
		case in.Op == syntax.InstMatch:
			f.match[1] = pos
			return true
		case in.Op == syntax.InstFail, in.Op == syntax.InstEmptyWidth && !in.MatchEmptyWidth(byteAt(s, pos-1), byteAt(s, pos)):
			return false
		}
	}
	return false
}

// loop records the ways out of a greedy repetition.
func (f *Finder) loop(s string, in *instruction, pos int) {
	if in.attempt >= f.firstAttempt && in.attempt < f.attempt && pos >= in.scanned[0] && pos <= in.scanned[1] {
		return // They have all failed for an earlier start.
	}
	end, next := f.insts[in.Out].readAll(s, pos), f.afterCaptures(in.Arg)
	in.scanned, in.attempt, f.steps = [2]int{pos, end}, f.attempt, f.steps-(end-pos)
	for next.accepts != nil && end > pos && s[end-1] < utf8.RuneSelf && (end == len(s) || s[end] < utf8.RuneSelf && next.accepts[s[end]] == no) {
		end--
	}
	f.choices = append(f.choices, choice{in.Arg, end, pos})
}

// byteAt is enough for assertions, which distinguish only ASCII characters and the ends of the text.
func byteAt(s string, pos int) rune {
	if pos < 0 || pos >= len(s) {
		return -1
	}
	return rune(s[pos])
}

// read returns the size of the first character of s if the instruction accepts it, and 0 otherwise.
func (in *instruction) read(s string) int {
	r, size := utf8.DecodeRuneInString(s)
	if r < shortRunes && in.accepts[r] == 0 {
		if in.accepts[r] = no; in.MatchRune(r) {
			in.accepts[r] = yes
		}
	}
	if r < shortRunes && in.accepts[r] == yes || r >= shortRunes && in.MatchRune(r) {
		return size
	}
	return 0
}

// readAll returns the position of the first character from pos on that the instruction does not accept.
func (in *instruction) readAll(s string, pos int) int {
	for size, accepts := 1, in.accepts; size > 0; pos += size {
		for pos < len(s) && s[pos] < utf8.RuneSelf && accepts[s[pos]] == yes {
			pos++
		}
		size = in.read(s[pos:])
	}
	return pos
}
