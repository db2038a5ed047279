package lang

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/plan"
)

// scanner splits the source into logical lines. After reporting a syntax error, it resumes at the next position
// where a line can start.
type scanner struct {
	name      string
	src       string
	off       int
	line      int // 1-based
	lineStart int // offset of the current line
	diags     *Diagnostics
}

var (
	headerWords = []string{"Feature", "Scenario", "Examples"}
	proseWords  = []string{"Given", "When", "Then", "And", "But", "*"}
)

func (s *scanner) pos() plan.Pos {
	return plan.Pos{File: s.name, Line: s.line, Col: s.off - s.lineStart + 1}
}

func (s *scanner) eof() bool { return s.off >= len(s.src) }

// peek returns the current byte, or '\n' at the end of the text.
func (s *scanner) peek() byte {
	if s.eof() {
		return '\n'
	}
	return s.src[s.off]
}

func (s *scanner) skipSpace() {
	for !s.eof() && (s.src[s.off] == ' ' || s.src[s.off] == '\t' || s.src[s.off] == '\r') {
		s.off++
	}
}

// restOfLine returns the remainder of the current line without trailing white space.
func (s *scanner) restOfLine() string {
	t := s.src[s.off:]
	if i := strings.IndexByte(t, '\n'); i >= 0 {
		t = t[:i]
	}
	return strings.TrimRight(t, " \t\r\v\f")
}

// endLine advances past the next line break.
func (s *scanner) endLine() {
	i := strings.IndexByte(s.src[s.off:], '\n')
	if i < 0 {
		s.off = len(s.src)
		return
	}
	s.newline(s.off + i)
}

// newline advances past the line break at offset nl and updates the line number.
func (s *scanner) newline(nl int) {
	s.off = nl + 1
	s.lineStart = s.off
	s.line++
}

// lines scans the entire text.
func (s *scanner) lines() []*Line {
	var out []*Line
	for !s.eof() {
		s.skipSpace()
		if l := s.logicalLine(); l != nil {
			out = append(out, l)
		}
	}
	return out
}

func (s *scanner) logicalLine() *Line {
	l := &Line{Pos: s.pos()}
	text := s.restOfLine()
	switch {
	case text == "":
		l.Kind = LineBlank
	case text[0] == '#':
		l.Kind, l.Comment = LineComment, text
	case text[0] == '@':
		s.annotations(l)
		return l
	case strings.HasPrefix(text, docQuotes):
		return s.docString(l)
	case text[0] == '|':
		l.Kind = LineRow
		s.row(l, text)
	default:
		if kw, at := headerOf(text); kw != "" {
			l.Kind, l.Keyword = LineHeader, kw
			s.setText(l, text, at)
			break
		}
		if kw := proseOf(text); kw != "" {
			l.Kind, l.Keyword = LineProse, kw
			s.setText(l, text, len(kw))
			break
		}
		s.reportBadLine(l.Pos, text)
		s.endLine()
		return nil
	}
	s.endLine()
	return l
}

func (s *scanner) setText(l *Line, text string, offset int) {
	l.Text = strings.TrimLeft(text[offset:], " \t")
	l.TextPos = l.Pos
	l.TextPos.Col += len(text) - len(l.Text)
	l.Text = strings.Join(strings.Fields(l.Text), " ")
}

func headerOf(text string) (word string, end int) {
	for _, w := range headerWords {
		if strings.HasPrefix(text, w) {
			rest := strings.TrimLeft(text[len(w):], " \t")
			if strings.HasPrefix(rest, ":") {
				return w, len(text) - len(rest) + 1
			}
		}
	}
	return "", 0
}

func proseOf(text string) string {
	for _, w := range proseWords {
		if strings.HasPrefix(text, w) && (len(text) == len(w) || text[len(w)] == ' ' || text[len(w)] == '\t') {
			return w
		}
	}
	return ""
}

func (s *scanner) reportBadLine(pos plan.Pos, text string) {
	word := text
	if i := strings.IndexAny(word, " \t:("); i > 0 {
		word = word[:i]
	}
	known := append(append([]string{}, headerWords...), proseWords[:5]...)
	d := s.diags.Add(CodeLine, pos, len(word), "a line must start with Feature:, Scenario:, Examples:, Given, When, Then, And, But, *, @, | or #, not with %q", truncate(word, 24))
	switch n := Nearest(word, known); {
	case n != "" && (n == "Feature" || n == "Scenario" || n == "Examples"):
		d.WithHint("did you mean %q?", n+":")
	case n != "":
		d.WithHint("did you mean %q?", n)
	case Nearest(word, AnnotationNames()) != "":
		d.WithHint("did you mean %q?", "@"+Nearest(word, AnnotationNames()))
	default:
		d.WithHint("start prose with a keyword or *, and a comment with #")
	}
}

func truncate(s string, n int) string {
	if utf8.RuneCountInString(s) <= n {
		return s
	}
	return string([]rune(s)[:n]) + "…"
}

// annotations scans one or more annotations and an optional trailing comment.
func (s *scanner) annotations(l *Line) {
	l.Kind = LineAnnotations
	for {
		a, ok := s.annotation()
		l.Annotations = append(l.Annotations, a)
		if !ok {
			return // the scanner is already at the start of a line
		}
		s.skipSpace()
		switch c := s.peek(); {
		case c == '@':
			continue
		case c == '#':
			l.Comment = s.restOfLine()
		case c != '\n':
			s.diags.Add(CodeArgs, s.pos(), len(s.restOfLine()), "unexpected text after an annotation").
				WithHint("put prose on its own line, or start a comment with #")
		}
		s.endLine()
		return
	}
}

// annotation scans one annotation. If it returns false, it has reported an error and advanced to the start of a
// line.
func (s *scanner) annotation() (*Annotation, bool) {
	a := &Annotation{Pos: s.pos()}
	s.off++
	a.Name = s.word()
	if a.Name == "" {
		s.diags.Add(CodeArgs, a.Pos, 1, "missing annotation name after @").WithHint(`write a name after the @, for example @source("file://data.csv")`)
		return s.skipBroken(a)
	}
	if s.peek() != '(' {
		return a, true
	}
	openParen := s.pos()
	s.off++
	for {
		comments, ok := s.skipToNextArg(a)
		if !ok {
			s.reportUnclosed(a, openParen)
			a.broken = true
			return a, false
		}
		if s.peek() == ')' {
			s.off++
			a.Tail = comments
			return a, true
		}
		if !s.arg(a, comments) {
			return s.skipBroken(a)
		}
		s.skipSpace()
		switch s.peek() {
		case ',':
			s.off++
			s.trailingComment(a)
		case ')', '\n':
		case '#':
			s.trailingComment(a)
		default:
			s.diags.Add(CodeArgs, s.pos(), 1, "expected , or ) in @%s, found %q", a.Name, s.rune()).
				WithHint("separate arguments with commas, and quote values that contain special characters")
			return s.skipBroken(a)
		}
		if s.peek() == '\n' && a.Args[len(a.Args)-1].After == "" && !s.continuesOnNextLine() {
			s.reportUnclosed(a, openParen)
			a.broken = true
			s.endLine()
			return a, false
		}
	}
}

// continuesOnNextLine reports whether the annotation may continue past the end of this line: either the line ends
// with a comma or "(", or the next non-blank line starts with ")" or a comment.
func (s *scanner) continuesOnNextLine() bool {
	t := strings.TrimRight(s.src[:s.off], " \t\r")
	if strings.HasSuffix(t, ",") || strings.HasSuffix(t, "(") {
		return true
	}
	next := strings.TrimLeft(s.src[s.off:], " \t\r\n")
	return strings.HasPrefix(next, ")") || strings.HasPrefix(next, "#")
}

func (s *scanner) reportUnclosed(a *Annotation, openParen plan.Pos) {
	s.diags.Add(CodeUnclosed, openParen, 1, "@%s( is missing its closing )", a.Name).
		WithHint("close the annotation; if it spans several lines, end every argument except the last with a comma")
}

// skipBroken marks the annotation as broken and skips the rest of the line.
func (s *scanner) skipBroken(a *Annotation) (*Annotation, bool) {
	a.broken = true
	s.endLine()
	return a, false
}

// skipToNextArg skips white space, line breaks and comments between arguments, and returns the comment lines. It
// returns false if the annotation cannot continue: at a blank line, at the end of the text, or before a line that
// starts another construct.
func (s *scanner) skipToNextArg(a *Annotation) (comments []string, ok bool) {
	for {
		s.skipSpace()
		if s.eof() {
			return comments, false
		}
		switch s.peek() {
		case '\n':
			s.newline(s.off)
			s.skipSpace()
			if t := s.restOfLine(); t == "" || t[0] == '@' || t[0] == '|' || proseOf(t) != "" {
				s.off = s.lineStart
				return comments, false
			} else if h, _ := headerOf(t); h != "" {
				s.off = s.lineStart
				return comments, false
			}
		case '#':
			comments = append(comments, s.restOfLine())
			s.off += len(s.restOfLine())
		default:
			return comments, true
		}
	}
}

// trailingComment attaches a comment at the end of the line to the last argument.
func (s *scanner) trailingComment(a *Annotation) {
	s.skipSpace()
	if s.peek() == '#' && len(a.Args) > 0 {
		a.Args[len(a.Args)-1].After = s.restOfLine()
		s.off += len(s.restOfLine())
	}
}

// arg scans a positional value or a key=value pair.
func (s *scanner) arg(a *Annotation, comments []string) bool {
	arg := Arg{KeyPos: s.pos(), Before: comments}
	if c := s.peek(); c == '"' || c == '[' {
		v, ok := s.value()
		arg.Value = v
		a.Args = append(a.Args, arg)
		return ok && s.checkArgOrder(a)
	}
	if s.peek() == '`' {
		return s.columnArg(a, arg)
	}
	from := s.off
	v, ok := s.value()
	if !ok {
		return false
	}
	keyEnd := s.off
	s.skipSpace()
	if s.peek() != '=' {
		s.off = keyEnd
		arg.Value = v
		a.Args = append(a.Args, arg)
		return s.checkArgOrder(a)
	}
	arg.Key = s.src[from:keyEnd]
	if !plan.IsVariable(arg.Key) {
		s.diags.AddAtKey(CodeArgs, &arg, "invalid key %q: a key may contain only letters, digits and _", arg.Key).
			WithHint("write key=value; put a column name in backquotes, as in `%s`=value, and quote text that contains =", strings.TrimSpace(arg.Key))
		return false
	}
	return s.keyValue(a, arg)
}

// columnArg scans `key`=value.
func (s *scanner) columnArg(a *Annotation, arg Arg) bool {
	s.off++
	arg.Column, arg.KeyPos = true, s.pos()
	end := strings.IndexAny(s.src[s.off:], "`\n")
	if end <= 0 || s.src[s.off+end] != '`' {
		s.diags.Add(CodeArgs, arg.KeyPos, 1, "column name is missing its closing backquote").WithHint("write `name`=value")
		return false
	}
	arg.Key = s.src[s.off : s.off+end]
	s.off += end + 1
	s.skipSpace()
	if s.peek() != '=' {
		s.diags.Add(CodeArgs, s.pos(), 1, "expected = after `%s`, found %s", arg.Key, s.describeNext()).WithHint("write `%s`=value", arg.Key)
		return false
	}
	return s.keyValue(a, arg)
}

// keyValue scans the =value that follows a key.
func (s *scanner) keyValue(a *Annotation, arg Arg) bool {
	s.off++
	s.skipSpace()
	v, ok := s.value()
	if !ok {
		return false
	}
	arg.Value = v
	if prev := a.arg(arg.Key, arg.Column); prev != nil {
		s.diags.AddAtKey(CodeArgs, &arg, "@%s has duplicate key %s", a.Name, arg.Key).
			Note("the first one is at %s", prev.KeyPos).WithHint("remove one of them")
		return true
	}
	a.Args = append(a.Args, arg)
	return true
}

// checkArgOrder reports an error and drops the last argument, which is positional, if it follows a key=value pair.
func (s *scanner) checkArgOrder(a *Annotation) bool {
	n := len(a.Args)
	last := a.Args[n-1]
	if n > 1 && a.Args[n-2].Key != "" {
		s.diags.Add(CodeArgs, last.KeyPos, last.Value.Width(), "positional value after key=value in @%s", a.Name).
			WithHint("put positional values first, or add the missing key")
		a.Args = a.Args[:n-1]
	}
	return true
}

func (s *scanner) value() (Value, bool) {
	switch s.peek() {
	case '"':
		return s.quotedString()
	case '[':
		return s.list()
	}
	if curlyQuoteLen(s.src[s.off:]) > 0 {
		return s.curlyQuotedString()
	}
	v := Value{Kind: ValueBare, Pos: s.pos()}
	from := s.off
	for !s.eof() && isBare(s.src[s.off]) {
		s.off++
	}
	v.Text = s.src[from:s.off]
	v.raw = v.Text
	if v.Text == "" {
		s.diags.Add(CodeString, v.Pos, 1, "expected a value, found %s", s.describeNext()).
			WithHint("a value is a word, a number, \"text\" or a [list]")
		return v, false
	}
	return v, true
}

func (s *scanner) describeNext() string {
	if s.peek() == '\n' {
		return "the end of the line"
	}
	return fmt.Sprintf("%q", s.rune())
}

func (s *scanner) rune() string {
	_, n := utf8.DecodeRuneInString(s.src[s.off:])
	return s.src[s.off : s.off+n]
}

func (s *scanner) quotedString() (Value, bool) {
	v := Value{Kind: ValueString, Pos: s.pos()}
	from := s.off
	s.off++
	var b strings.Builder
	ok := true
	for {
		if s.eof() || s.src[s.off] == '\n' {
			s.diags.Add(CodeString, v.Pos, s.off-from, "string is missing its closing quote").
				WithHint(`close the string with " on the same line; write \" for a quote inside it`)
			return v, false
		}
		c := s.src[s.off]
		s.off++
		switch c {
		case '"':
			v.Text, v.raw = b.String(), s.src[from:s.off]
			return v, ok
		case '\\':
			if s.eof() || s.src[s.off] == '\n' {
				continue // the next iteration reports the missing quote
			}
			d := unescape(s.src[s.off])
			if d == 0 {
				p := s.pos()
				p.Col--
				s.diags.Add(CodeString, p, 2, `invalid escape sequence \%s`, s.rune()).WithHint(`the valid escapes are \" \\ \n \t; write \\ for a backslash`)
				ok = false
			}
			b.WriteByte(d)
			s.off++
		default:
			b.WriteByte(c)
		}
	}
}

func unescape(c byte) byte {
	switch c {
	case '"', '\\':
		return c
	case 'n':
		return '\n'
	case 't':
		return '\t'
	}
	return 0
}

// list scans a list such as [a, "b"], which may span several lines.
func (s *scanner) list() (Value, bool) {
	v := Value{Kind: ValueList, Pos: s.pos()}
	from, line := s.off, s.line
	fail := func(format string, args ...any) (Value, bool) {
		s.diags.Add(CodeString, v.Pos, 1, format, args...).WithHint("write a list as [a, b], where each value is a word or \"text\"")
		return v, false
	}
	s.off++
	for {
		for s.skipSpace(); !s.eof() && s.peek() == '\n'; s.skipSpace() {
			s.newline(s.off)
		}
		if s.eof() {
			return fail("list is missing its closing ]")
		}
		switch c := s.peek(); {
		case c == ']':
			s.off++
			v.raw = s.src[from:s.off]
			if s.line != line {
				v.raw = v.raw[:strings.IndexByte(v.raw, '\n')]
			}
			return v, true
		case c == '[':
			return fail("lists cannot be nested")
		case c == '#':
			return fail("a list cannot contain comments")
		}
		e, ok := s.value()
		if !ok {
			return v, false
		}
		v.List = append(v.List, e)
		for s.skipSpace(); !s.eof() && s.peek() == '\n'; s.skipSpace() {
			s.newline(s.off)
		}
		switch s.peek() {
		case ',':
			s.off++
		case ']':
		default:
			return fail("expected , or ] in a list, found %s", s.describeNext())
		}
	}
}

func (s *scanner) word() string {
	from := s.off
	for !s.eof() && isWord(s.src[s.off]) {
		s.off++
	}
	return s.src[from:s.off]
}

func isWord(c byte) bool {
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// isBare reports whether c is allowed in an unquoted value.
func isBare(c byte) bool {
	return isWord(c) || c >= utf8.RuneSelf || strings.IndexByte(".-+:/%*$@{}~!?&;", c) >= 0
}

// row splits a table row into cells at the | characters.
func (s *scanner) row(l *Line, text string) {
	from := 1
	for i := 1; i <= len(text); i++ {
		if i == len(text) {
			if strings.TrimSpace(text[from:]) != "" || from == 1 {
				p := l.Pos
				p.Col += i - 1
				s.diags.Add(CodeTable, p, 1, "a table row must end with |").WithHint(`write \| for a literal | inside a cell`)
			}
			return
		}
		switch text[i] {
		case '\\':
			if i+1 < len(text) {
				i++
			}
		case '|':
			raw := strings.TrimSpace(text[from:i])
			p := l.Pos
			p.Col += from + strings.Index(text[from:i], raw)
			l.Cells = append(l.Cells, Cell{Raw: raw, Text: strings.ReplaceAll(raw, `\|`, "|"), Pos: p})
			from = i + 1
		}
	}
}
