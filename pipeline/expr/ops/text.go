package ops

import (
	"encoding/binary"
	"errors"
	"strings"
	"unicode/utf8"
)

// This file implements the string functions. Positions and lengths are measured in characters, and positions are
// zero-based.

// Template is the replacement for a pattern's matches. $1 refers to the first capture group.
type Template string

// Group is the number of a capture group; 0 is the whole match.
type Group int64

// MaxPad is the maximum width for padLeft and padRight.
const MaxPad = 10000

// ErrPad is the error for a width greater than MaxPad.
var ErrPad = errors.New("width exceeds the limit of 10000 characters")

// startsWithASCII reports whether s starts with eight ASCII characters.
func startsWithASCII(s string) bool {
	return len(s) >= 8 && binary.LittleEndian.Uint64([]byte(s[:8]))&highBits == 0
}

// Len returns the number of characters.
func Len(s string) int64 {
	ascii := 0
	for startsWithASCII(s[ascii:]) {
		ascii += 8
	}
	return int64(ascii + utf8.RuneCountInString(s[ascii:]))
}

// byteOffset returns the byte offset of character n, or len(s) if n is past the end.
func byteOffset(s string, n int64) int {
	if n <= 0 {
		return 0
	}
	for i := range s {
		if n == 0 {
			return i
		}
		n--
	}
	return len(s)
}

// From returns the characters of s starting at position from. A negative position counts from the end.
func From(s string, from int64) string {
	if from < 0 {
		from = max(from+Len(s), 0)
	}
	return s[byteOffset(s, from):]
}

// Substring returns at most length characters of s starting at position from.
func Substring(s string, from, length int64) string {
	s = From(s, from)
	return s[:byteOffset(s, length)]
}

// IndexOf returns the position of the first occurrence of part in s, or -1 if there is none.
func IndexOf(s, part string) int64 {
	i := strings.Index(s, part)
	if i < 0 {
		return -1
	}
	return Len(s[:i])
}

// SplitPart splits s at each separator and returns part n, or "" if there are fewer parts. A negative n counts from
// the end.
func SplitPart(s, separator string, n int64) string {
	parts := int64(1)
	if separator != "" {
		parts += int64(strings.Count(s, separator))
	}
	if n < 0 {
		n += parts
	}
	if n < 0 || n >= parts {
		return ""
	}
	for ; n > 0; n-- {
		_, s, _ = strings.Cut(s, separator)
	}
	if separator != "" {
		s, _, _ = strings.Cut(s, separator)
	}
	return s
}

// padding returns the padding that extends s to width characters.
func padding(e *error, s string, width int64, fill string) string {
	if width > MaxPad {
		fail(e, ErrPad)
		return ""
	}
	missing := int(width) - utf8.RuneCountInString(s)
	if missing <= 0 || fill == "" {
		return ""
	}
	return Substring(strings.Repeat(fill, missing), 0, int64(missing))
}

// PadLeft prepends repetitions of fill to s until it has width characters.
func PadLeft(e *error, s string, width int64, fill string) string {
	return padding(e, s, width, fill) + s
}

// PadRight appends repetitions of fill to s until it has width characters.
func PadRight(e *error, s string, width int64, fill string) string {
	return s + padding(e, s, width, fill)
}

// Extract returns the first capture group of the first match, or the whole match if the pattern has no groups.
func Extract(s string, f *Finder) (string, bool) {
	return ExtractGroup(s, f, Group(min(f.re.NumSubexp(), 1)))
}

// ExtractGroup returns a capture group of the first match.
func ExtractGroup(s string, f *Finder, group Group) (string, bool) {
	m := f.Find(s)
	if i := 2 * int(group); i+1 < len(m) && m[i] >= 0 {
		return s[m[i]:m[i+1]], true
	}
	return "", false
}

// Replace replaces each occurrence of a text.
func Replace(e *error, s, old, replacement string) string {
	if growth := len(replacement) - len(old); growth > 0 {
		if err := CheckSize(int64(strings.Count(s, old)), growth); err != nil {
			fail(e, err)
			return ""
		}
	}
	return strings.ReplaceAll(s, old, replacement)
}

// ReplacePattern replaces each match of a pattern.
func ReplacePattern(e *error, s string, f *Finder, template Template) string {
	var out []byte
	end, references := 0, strings.Count(string(template), "$")
	for match := range f.All(s) {
		if out == nil {
			out = make([]byte, 0, len(s)+len(template))
		}
		if err := CheckSize(1, len(out)-end+len(template)+references*(match[1]-match[0])); err != nil {
			fail(e, err)
			return ""
		}
		out, end = f.re.ExpandString(append(out, s[end:match[0]]...), string(template), s, match), match[1]
	}
	return string(out) + s[end:]
}
