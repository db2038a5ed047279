package registry

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/runink/runink/internal/types"
)

func addTexts(t table) {
	text, index := types.Text, types.Int64
	t.add("unicode ord", unary(firstCodePoint))
	t.add("bit_length", unary(func(s string) int64 { return 8 * int64(len(s)) }), unary(func(b []byte) int64 { return 8 * int64(len(b)) }))
	t.add("list_extract", binary(func(s string, i int64) string { return string(slice([]rune(s), i, i)) }))
	t.add("list_slice", takes(text, index, index).returns(text, func(a *Args) (types.Value, error) {
		return string(slice([]rune(a.text(0)), a.int(1), a.int(2))), nil
	}))
	t.add("repeat", checkedBinary(repeat[byte]))
	t.add("overlay", takes(text, text, index).returns(text, overlay), takes(text, text, index, index).returns(text, overlay))
	t.add(SimilarPattern, binary(similarPattern))
	t.add("nfc_normalize", unary(norm.NFC.String))
	t.add("strip_accents", unary(stripAccents))
	t.add("regexp_escape", unary(escapePattern))
	t.add("quote_literal", unary(quoteLiteral))
	t.add("parse_filename", unary(fileName), binary(func(path string, trimExtension bool) string {
		name := fileName(path)
		if trimExtension {
			return withoutExtension(name)
		}
		return name
	}))
}

func firstCodePoint(s string) int64 {
	if s == "" {
		return -1
	}
	r, _ := utf8.DecodeRuneInString(s)
	return int64(r)
}

func stripAccents(s string) string {
	letters := slices.DeleteFunc([]rune(norm.NFD.String(s)), unicode.IsMark)
	return norm.NFC.String(string(letters))
}

func overlay(a *Args) (types.Value, error) {
	text := []rune(a.text(0))
	start := a.int(2)
	length := int64(utf8.RuneCountInString(a.text(1)))
	if len(a.Values) > 3 {
		length = a.int(3)
	}
	if start < 1 || length > math.MaxInt32-start {
		return nil, fmt.Errorf("the start or the length of overlay is %w", types.ErrRange)
	}
	return string(slice(text, 1, start-1)) + a.text(1) + string(slice(text, max(start+length, 1), -1)), nil
}

// escapePattern escapes all ASCII characters outside words, as RE2 does.
func escapePattern(s string) string {
	var out strings.Builder
	for _, r := range s {
		if r < utf8.RuneSelf && r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) {
			out.WriteByte('\\')
		}
		out.WriteRune(r)
	}
	return out.String()
}

func quoteLiteral(s string) string {
	if strings.Contains(s, `\`) {
		return "E" + types.Quote(strings.ReplaceAll(s, `\`, `\\`), "'")
	}
	return types.Quote(s, "'")
}

func fileName(path string) string { return path[strings.LastIndexAny(path, `/\`)+1:] }

func similarPattern(pattern, escape string) string {
	var out strings.Builder
	isEscaped, inClass := false, false
	for _, r := range pattern {
		switch c := string(r); {
		case isEscaped:
			out.WriteString(`\` + c)
			isEscaped = false
		case c == escape:
			isEscaped = true
		case inClass || c == "[":
			out.WriteString(c)
			inClass = c != "]"
		case c == "%":
			out.WriteString(".*")
		case c == "_":
			out.WriteString(".")
		case strings.Contains(`.^$\`, c):
			out.WriteString(`\` + c)
		default:
			out.WriteString(c)
		}
	}
	return "^(?:" + out.String() + ")$"
}
