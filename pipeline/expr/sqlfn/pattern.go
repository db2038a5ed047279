package sqlfn

import (
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/expr/ops"
)

func patternFunctions() map[string]*Func {
	compile := func(pattern string) (any, error) { return ops.NewFinder(pattern) }
	return map[string]*Func{
		"like":                  {"ttt>b", CanFail, nil, like},
		"regexp_matches":        {"tt>b", 0, compile, func(c *Call) { c.setBool(c.finder().Find(c.text(0)) != nil) }},
		"regexp_extract":        {"tti>t", 0, compile, func(c *Call) { c.setText(group(c.text(0), c.finder().Find(c.text(0)), c.int(2))) }},
		"regexp_extract_all":    {"tti>j", CanFail, compileNonEmpty, extractAll},
		"regexp_replace":        {"tttb>t", CanFail, compile, replaceMatches},
		"regexp_split_to_array": {"tt>j", 0, compile, splitAtMatches},
	}
}

// compileNonEmpty refuses the patterns for which databases find more empty matches than package regexp.
func compileNonEmpty(pattern string) (any, error) {
	f, err := ops.NewFinder(pattern)
	if err == nil && f.Find("") != nil {
		err = errors.New("a pattern that matches an empty text is not supported; write + instead of *")
	}
	return f, err
}

func (c *Call) finder() *ops.Finder { return c.prepared.(*ops.Finder) }

func hasGroup(match []int, n int64) bool { return n >= 0 && n < int64(len(match)/2) }

// group returns the text of a capture group, or "" if the match does not include it.
func group(s string, match []int, n int64) string {
	if !hasGroup(match, n) || match[2*n] < 0 {
		return ""
	}
	return s[match[2*n]:match[2*n+1]]
}

func extractAll(c *Call) {
	s, n, out := c.text(0), c.int(2), c.beginList()
	for match := range c.finder().All(s) {
		switch {
		case !c.hasRoom(1, elementOverhead):
			return
		case !hasGroup(match, n):
			c.fail("the pattern has no group %d", n)
		case match[2*n] < 0:
			out = out.add("null")
		default:
			out = out.addText(group(s, match, n))
		}
	}
	c.setList(out)
}

// replaceMatches replaces the first match, or all matches if the fourth argument is true.
func replaceMatches(c *Call) {
	s, out, end := c.text(0), c.Out.Data, 0
	for match := range c.finder().All(s) {
		out, end = append(out, s[end:match[0]]...), match[1]
		references := strings.Count(c.text(2), `\`)
		if !c.hasRoom(1, len(c.text(2))+(references-1)*(match[1]-match[0])) {
			return
		}
		for rest := c.text(2); rest != ""; rest = rest[1:] {
			switch {
			case rest[0] != '\\':
				out = append(out, rest[0])
			case strings.HasPrefix(rest, `\\`):
				out, rest = append(out, '\\'), rest[1:]
			case len(rest) > 1 && rest[1]-'0' <= 9 && hasGroup(match, int64(rest[1]-'0')):
				out, rest = append(out, group(s, match, int64(rest[1]-'0'))...), rest[1:]
			default:
				c.fail("a backslash in the replacement must be followed by the number of a group, or by another backslash")
			}
		}
		if !c.bool(3) {
			break
		}
	}
	c.setAppended(append(out, s[end:]...))
}

func splitAtMatches(c *Call) {
	s, out, end := c.text(0), c.beginList(), 0
	for match := range c.finder().All(s) {
		if !c.hasRoom(1, elementOverhead) {
			return
		}
		if match[1] > 0 && match[0] < len(s) {
			out, end = out.addText(s[end:match[0]]), match[1]
		}
	}
	c.setList(out.addText(s[end:]))
}

// like interprets a computed pattern. After a mismatch, only the latest % needs to take one more character.
func like(c *Call) {
	s, pattern, escape := c.text(0), c.text(1), c.text(2)
	if _, rest := cutCharacter(escape); rest != "" {
		c.fail("the escape is too long")
		return
	}
	var retryText, retryPattern string
	for s != "" || pattern != "" {
		want, rest := cutCharacter(pattern)
		escaped := want == escape && escape != ""
		if escaped {
			want, rest = cutCharacter(rest)
		}
		switch have, after := cutCharacter(s); {
		case escaped && want == "":
			c.fail("the pattern ends with its escape character")
			return
		case !escaped && want == "%":
			pattern, retryText, retryPattern = rest, s, rest
		case have != "" && (want == have || !escaped && want == "_"):
			s, pattern = after, rest
		case retryText == "":
			return
		default:
			_, retryText = cutCharacter(retryText)
			s, pattern = retryText, retryPattern
		}
	}
	c.setBool(true)
}

func cutCharacter(s string) (first, rest string) {
	_, size := utf8.DecodeRuneInString(s)
	return s[:size], s[size:]
}
