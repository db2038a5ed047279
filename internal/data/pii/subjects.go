package pii

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Subjects recognizes the values that identify data subjects, ignoring case. Without Values, it holds only keyed digests,
// so an erasure can be repeated without a record of whom it concerned. The zero value matches nothing.
type Subjects struct {
	Key     []byte   `json:"key,omitempty"`
	Digests []string `json:"digests,omitempty"` // sorted
	Lengths []int    `json:"lengths,omitempty"` // of the values in lower case, in bytes; sorted
	// Values makes searches faster. It is either empty or has all values, in lower case.
	Values []string `json:"values,omitempty"`
}

// maxSearchedValues is the number of values up to which a text is searched for each of them. With more, it is faster to
// compute the digests of its words.
const maxSearchedValues = 32

// NewSubjects returns the Subjects for values, none of which may be blank.
func NewSubjects(key []byte, values ...string) Subjects {
	s := Subjects{Key: key}
	for _, value := range values {
		value = strings.ToLower(strings.TrimSpace(value))
		s.Values = append(s.Values, value)
		s.Digests = append(s.Digests, s.digest(Subject(value)))
		s.Lengths = append(s.Lengths, len(value))
	}
	s.Digests, s.Lengths = sortedSet(s.Digests), sortedSet(s.Lengths)
	return s
}

func sortedSet[T int | string](all []T) []T {
	slices.Sort(all)
	return slices.Compact(all)
}

func (s Subjects) digest(name string) string {
	mac := hmac.New(sha256.New, s.Key)
	mac.Write([]byte(name))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// Stored returns s without its key and its values.
func (s Subjects) Stored() Subjects { return Subjects{Digests: s.Digests, Lengths: s.Lengths} }

// With adds the digests of other, which were computed with the same key.
func (s Subjects) With(other Subjects) Subjects {
	return Subjects{Key: s.Key, Digests: sortedSet(slices.Concat(s.Digests, other.Digests)), Lengths: sortedSet(slices.Concat(s.Lengths, other.Lengths))}
}

// AtLeast returns a copy whose Find ignores the values that are shorter than n bytes.
func (s Subjects) AtLeast(n int) Subjects {
	s.Lengths = slices.DeleteFunc(slices.Clone(s.Lengths), func(length int) bool { return length < n })
	s.Values = slices.DeleteFunc(slices.Clone(s.Values), func(value string) bool { return len(value) < n })
	return s
}

// IsEmpty reports whether s matches nothing.
func (s Subjects) IsEmpty() bool { return len(s.Digests) == 0 }

// HasName reports whether name is the result of Subject for one of the values.
func (s Subjects) HasName(name string) bool {
	_, found := slices.BinarySearch(s.Digests, s.digest(name))
	return found
}

// Has reports whether text is one of the values.
func (s Subjects) Has(text string) bool { return s.HasName(Subject(text)) }

// Match says how a text contains a value.
type Match int

// The results of Find, from the weakest to the strongest.
const (
	NoMatch Match = iota
	// InName means that punctuation joins the value to a longer name or address, which may be that of another person:
	// ann@example.org in jo.ann@example.org, or ann in ann_lee.
	InName
	AsWord
)

// Find returns the strongest match in text. An occurrence next to a letter or a digit does not count.
func (s Subjects) Find(text string) (best Match) {
	text = strings.ToLower(text)
	for from, to := range s.occurrences(text) {
		if !isJoined(text, from, to) {
			return AsWord
		}
		best = InName
	}
	return best
}

// Replace returns text with a replacement in the place of each occurrence that Find would report.
func (s Subjects) Replace(text, replacement string) string {
	lower := strings.ToLower(text)
	isCovered := map[int]bool{}
	for from, to := range s.occurrences(lower) {
		for i := from; i < to; i++ {
			isCovered[i] = true
		}
	}
	if len(isCovered) == 0 {
		return text
	}
	var out strings.Builder
	offset := 0 // in lower, where a letter can have another length
	for _, r := range text {
		switch {
		case !isCovered[offset]:
			out.WriteRune(r)
		case !isCovered[offset-1]:
			out.WriteString(replacement)
		}
		offset += utf8.RuneLen(unicode.ToLower(r))
	}
	return out.String()
}

// occurrences yields the start and the end of each value in a text that is in lower case.
func (s Subjects) occurrences(text string) iter.Seq2[int, int] {
	if len(s.Values) > 0 && len(s.Values) <= maxSearchedValues {
		return words(text, s.Values)
	}
	return func(yield func(from, to int) bool) {
		for from, r := range text {
			if unicode.IsSpace(r) || inWord(utf8.DecodeLastRuneInString(text[:from])) {
				continue
			}
			for _, length := range s.Lengths {
				to := from + length
				if to > len(text) {
					break
				}
				last, _ := utf8.DecodeLastRuneInString(text[from:to])
				if !unicode.IsSpace(last) && !inWord(utf8.DecodeRuneInString(text[to:])) && s.Has(text[from:to]) && !yield(from, to) {
					return
				}
			}
		}
	}
}

func isJoined(text string, from, to int) bool {
	joiners := "._"
	if strings.Contains(text[from:to], "@") {
		joiners = "._-+"
	}
	return from > 0 && strings.IndexByte(joiners, text[from-1]) >= 0 && inWord(utf8.DecodeLastRuneInString(text[:from-1])) ||
		to < len(text) && strings.IndexByte(joiners, text[to]) >= 0 && inWord(utf8.DecodeRuneInString(text[to+1:]))
}

func inWord(r rune, _ int) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// HasWord reports whether text contains one of the values as a whole word, with no adjacent letter or digit. The
// values must not be empty.
func HasWord(text string, values []string) bool {
	for range words(text, values) {
		return true
	}
	return false
}

func words(text string, values []string) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for _, value := range values {
			for from := 0; ; from++ {
				at := strings.Index(text[from:], value)
				if at < 0 {
					break
				}
				from += at
				to := from + len(value)
				if !inWord(utf8.DecodeLastRuneInString(text[:from])) && !inWord(utf8.DecodeRuneInString(text[to:])) && !yield(from, to) {
					return
				}
			}
		}
	}
}
