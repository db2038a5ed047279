package registry

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/types"
)

func addFormatting(t table) {
	withValues := takes(types.Text, anyValue).orMore()
	const size = `(\d{0,4})(,?)(\.\d{1,3})?`
	t.add("printf", withValues.returns(types.Text, newTemplate(`%%|%(?:(\d{1,4})\$)?([-+ 0]*)`+size+`([bdiefosxXE])|%`, 1).fill))
	braces := newTemplate(`\{\{|\}\}|\{(\d{0,4})(?::([<>]?[+ ]?0?)`+size+`([bdefosxXE]?))?\}|[{}]`, 0)
	t.add("format", withValues.returns(types.Text, func(a *Args) (types.Value, error) {
		if !strings.Contains(a.text(0), "{") && strings.Contains(a.text(0), "%s") { // DuckDB would silently drop the values.
			return nil, errors.New("format takes {} for a value; use printf for %s")
		}
		return braces.fill(a)
	}))
	t.add("to_char", takes(anyNumber, types.Text).returns(types.Text, formatNumber))
	t.add("format_bytes formatreadablesize", unary(func(n int64) string { return formatBytes(n, 1024, "KiB", "MiB", "GiB", "TiB", "PiB") }))
	t.add("parse_formatted_bytes", checkedUnary(parseBytes))
	t.add("formatreadabledecimalsize", unary(func(n int64) string { return formatBytes(n, 1000, "kB", "MB", "GB", "TB", "PB") }))
}

// template is a syntax of format strings.
type template struct {
	directive  *regexp.Regexp // its groups are the fields of a directive; it also matches a special character on its own, or doubled
	firstPlace int
}

func newTemplate(pattern string, firstPlace int) template {
	return template{regexp.MustCompile(pattern), firstPlace}
}

// directive says how to print one value.
type directive struct {
	place, flags, width, comma, precision, verb string
	isPrintf                                    bool
}

// isUnsigned reports whether a negative number is printed as its bits, as in C.
func (d directive) isUnsigned() bool { return d.isPrintf && strings.ContainsAny(d.verb, "boxX") }

func (t template) fill(a *Args) (types.Value, error) {
	var out strings.Builder
	rest := a.text(0)
	next := 1
	for _, m := range t.directive.FindAllStringSubmatch(rest, -1) {
		var before string
		before, rest, _ = strings.Cut(rest, m[0])
		out.WriteString(before)
		if len(m[0]) == 1 {
			return nil, fmt.Errorf("the format has an unsupported directive at %.10q", m[0]+rest)
		}
		if m[0][0] == m[0][1] {
			out.WriteByte(m[0][0])
			continue
		}
		d := directive{m[1], m[2], m[3], m[4], m[5], m[6], m[0][0] == '%'}
		if place, err := strconv.Atoi(d.place); err == nil {
			next = place - t.firstPlace + 1
		}
		if next < 1 || next >= len(a.Values) {
			return nil, fmt.Errorf("the format has no value for %s", m[0])
		}
		if !d.isPrintf && !a.Params[next].IsNumber() && !strings.Contains(d.flags, ">") {
			d.flags += "<"
		}
		text, err := d.format(a.Params[next], a.Values[next])
		if err != nil {
			return nil, err
		}
		out.WriteString(d.pad(text))
		next++
	}
	return out.String() + rest, nil
}

func (d directive) format(t types.Type, v types.Value) (string, error) {
	layout := "%" + strings.Trim(d.flags, "<>-0") + d.precision
	switch {
	case !t.IsNumber() && (d.verb == "" || d.verb == "s") && d.comma == "":
		return fmt.Sprintf(layout+"s", t.Format(v)), nil
	case t.Kind == types.IntegerKind && d.isUnsigned():
		return fmt.Sprintf(layout+d.verb, twosComplement(v, max(t.Bits, 64))), nil
	case t.Kind == types.IntegerKind && strings.Contains("bdioxX", d.verb):
		return fmt.Sprintf(layout+cmp.Or(strings.Trim(d.verb, "i"), "d"), v), nil
	case t.Kind == types.IntegerKind && d.verb == "f":
		return fmt.Sprintf(layout+d.verb, new(big.Float).SetInt(types.Big(v))), nil
	case t.IsNumber() && d.verb != "" && strings.Contains("efE", d.verb):
		f, err := types.Cast(t, types.Float64)(v)
		if err != nil || t.Rat(v) == nil {
			return t.Format(v), err
		}
		return fmt.Sprintf(layout+d.verb, f), nil
	case t.IsNumber() && layout == "%" && (d.verb == "" || d.verb == "s"):
		return t.Format(v), nil
	}
	return "", fmt.Errorf("the format %q does not fit a value of type %s", d.precision+d.verb, t)
}

func (d directive) pad(text string) string {
	start := len(text) - len(strings.TrimLeft(text, "+- "))
	if d.comma != "" {
		for end := len(text) - len(strings.TrimLeft(text[start:], "0123456789")) - 3; end > start; end -= 3 {
			text = text[:end] + "," + text[end:]
		}
	}
	width, err := strconv.Atoi(d.width)
	if err != nil { // There is no width.
		return text
	}
	switch {
	case strings.ContainsAny(d.flags, "-<"):
		return fmt.Sprintf("%-*s", width, text)
	case strings.Contains(d.flags, "0"):
		return text[:start] + fmt.Sprintf("%0*s", max(width-start, 0), text[start:])
	}
	return fmt.Sprintf("%*s", width, text)
}

// formatBytes truncates to one decimal place.
func formatBytes(n, base int64, units ...string) string {
	switch {
	case n == 1 || n == -1:
		return fmt.Sprint(n, " byte")
	case n/base == 0:
		return fmt.Sprint(n, " bytes")
	}
	for ; n/base/base != 0 && len(units) > 1; units = units[1:] {
		n /= base
	}
	return fmt.Sprintf("%d.%d %s", n/base, max(n, -n)%base*10/base, units[0])
}

// parseBytes is the inverse of formatBytes, for both bases. It drops a fraction of a byte.
func parseBytes(text string) (int64, error) {
	lower := strings.ToLower(strings.TrimSpace(text))
	digits := strings.TrimRightFunc(lower, unicode.IsLetter)
	size := map[string]float64{
		"b": 1, "byte": 1, "bytes": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12, "pb": 1e15, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40, "pib": 1 << 50,
	}[lower[len(digits):]]
	count, err := strconv.ParseFloat(strings.TrimSpace(digits), 64)
	if err != nil || size == 0 || !(count >= 0 && count*size < math.MaxInt64) {
		return 0, fmt.Errorf("%.100q is not a size such as 16 KiB or 1.5 GB", text)
	}
	return int64(count * size), nil
}
