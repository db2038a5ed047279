package sqlfn

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
)

func textFunctions() map[string]*Func {
	return map[string]*Func{
		"trim":        {"tt>t", 0, nil, func(c *Call) { c.setText(strings.Trim(c.text(0), c.text(1))) }},
		"ltrim":       {"tt>t", 0, nil, func(c *Call) { c.setText(strings.TrimLeft(c.text(0), c.text(1))) }},
		"rtrim":       {"tt>t", 0, nil, func(c *Call) { c.setText(strings.TrimRight(c.text(0), c.text(1))) }},
		"lpad":        {"tit>t", CanFail, nil, func(c *Call) { pad(c, true) }},
		"rpad":        {"tit>t", CanFail, nil, func(c *Call) { pad(c, false) }},
		"left":        {"ti>t", 0, nil, func(c *Call) { c.setText(c.text(0)[:boundary(c.text(0), c.int(1))]) }},
		"right":       {"ti>t", 0, nil, right},
		"repeat":      {"ti>t", CanFail, nil, repeat},
		"replace":     {"ttt>t", 0, nil, replace},
		"reverse":     {"t>t", 0, nil, reverse},
		"translate":   {"ttt>t", 0, nil, translate},
		"initcap":     {"t>t", 0, nil, initcap},
		"split_part":  {"tti>t", 0, nil, splitPart},
		"concat_ws":   {"t+>t", TakesNulls, nil, concatWith},
		"strlen":      {"t>i", 0, nil, func(c *Call) { c.setInt(int64(len(c.text(0)))) }},
		"ascii":       {"t>i", 0, nil, ascii},
		"chr":         {"i>t", CanFail, nil, chr},
		"levenshtein": {"tt>i", 0, nil, levenshtein},
		"to_hex":      {"i>t", 0, nil, func(c *Call) { c.setText(strings.ToUpper(strconv.FormatUint(uint64(c.int(0)), 16))) }},
		"md5":         {"t>t", 0, nil, func(c *Call) { c.setHex(new(md5.Sum(c.bytes(0)))[:]) }},
		"sha1":        {"t>t", 0, nil, func(c *Call) { c.setHex(new(sha1.Sum(c.bytes(0)))[:]) }},
		"sha256":      {"t>t", 0, nil, func(c *Call) { c.setHex(new(sha256.Sum256(c.bytes(0)))[:]) }},
	}
}

func (c *Call) setHex(sum []byte) { c.setAppended(hex.AppendEncode(c.Out.Data, sum)) }

// boundary returns the offset after n characters, or before the last -n characters.
func boundary(s string, n int64) int { return len(s) - len(ops.From(s, n)) }

func right(c *Call) {
	if n := max(c.int(1), -vector.MaxText); n != 0 {
		c.setText(ops.From(c.text(0), -n))
	}
}

func pad(c *Call, onLeft bool) {
	width, fill := max(c.int(1), 0), c.text(2)
	s := ops.Substring(c.text(0), 0, width)
	missing := width - ops.Len(s)
	if missing > 0 && fill == "" {
		c.fail("the text to pad with is empty")
	}
	if !c.hasRoom(missing, min(len(fill), utf8.UTFMax)) {
		return
	}
	out := c.Out.Data
	if !onLeft {
		out, s = append(out, s...), ""
	}
	for step := ops.Len(fill); missing > 0; missing -= step {
		out = append(out, ops.Substring(fill, 0, missing)...)
	}
	c.setAppended(append(out, s...))
}

func repeat(c *Call) {
	if s, n := c.text(0), c.int(1); s != "" && n > 0 && c.hasRoom(n, len(s)) {
		c.setText(strings.Repeat(s, int(n)))
	}
}

func replace(c *Call) {
	out, s, old := c.Out.Data, c.text(0), c.text(1)
	if growth := len(c.text(2)) - len(old); growth > 0 && old != "" && !c.hasRoom(int64(strings.Count(s, old)), growth) {
		return
	}
	for at := strings.Index(s, old); at >= 0 && old != ""; at = strings.Index(s, old) {
		out, s = append(append(out, s[:at]...), c.text(2)...), s[at+len(old):]
	}
	c.setAppended(append(out, s...))
}

func reverse(c *Call) {
	out := c.Out.Data
	for s := c.text(0); s != ""; {
		_, size := utf8.DecodeLastRuneInString(s)
		out, s = append(out, s[len(s)-size:]...), s[:len(s)-size]
	}
	c.setAppended(out)
}

func translate(c *Call) {
	out, from, to := c.Out.Data, []rune(c.text(1)), []rune(c.text(2))
	for _, r := range c.text(0) {
		if i := slices.Index(from, r); i < 0 {
			out = utf8.AppendRune(out, r)
		} else if i < len(to) {
			out = utf8.AppendRune(out, to[i])
		}
	}
	c.setAppended(out)
}

func initcap(c *Call) {
	out, next := c.Out.Data, unicode.UpperCase
	for _, r := range c.text(0) {
		if out, next = utf8.AppendRune(out, unicode.To(next, r)), unicode.UpperCase; unicode.IsLetter(r) || unicode.IsDigit(r) {
			next = unicode.LowerCase
		}
	}
	c.setAppended(out)
}

func splitPart(c *Call) {
	s, separator, n := c.text(0), c.text(1), c.int(2)
	switch {
	case separator == "":
		if n != 0 && n >= -ops.Len(s) {
			c.setText(ops.Substring(s, n-int64(vector.Bit(n > 0)), 1))
		}
	case n < 0:
		c.setText(ops.SplitPart(s, separator, n))
	case n > 0:
		for ; n > 1 && s != ""; n-- {
			_, s, _ = strings.Cut(s, separator)
		}
		s, _, _ = strings.Cut(s, separator)
		c.setText(s)
	}
}

func concatWith(c *Call) {
	if c.isNull(0) {
		c.setNull()
		return
	}
	out, separator := c.Out.Data, ""
	for i := 1; i < len(c.Args); i++ {
		if !c.isNull(i) {
			out, separator = append(append(out, separator...), c.text(i)...), c.text(0)
		}
	}
	c.setAppended(out)
}

func ascii(c *Call) {
	if r, size := utf8.DecodeRuneInString(c.text(0)); size > 0 {
		c.setInt(int64(r))
	}
}

func chr(c *Call) {
	if n := c.int(0); n != int64(rune(n)) || !utf8.ValidRune(rune(n)) {
		c.fail("%d is not a Unicode character", n)
	}
	c.setAppended(utf8.AppendRune(c.Out.Data, rune(c.int(0))))
}

func levenshtein(c *Call) {
	other := []rune(c.text(1))
	distances := make([]int, len(other)+1)
	for i := range distances {
		distances[i] = i
	}
	for _, a := range c.text(0) {
		diagonal := distances[0]
		distances[0]++
		for i, b := range other {
			diagonal, distances[i+1] = distances[i+1], min(distances[i]+1, distances[i+1]+1, diagonal+vector.Bit(a != b))
		}
	}
	c.setInt(int64(distances[len(other)]))
}
