package plan

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Field.Stored values for a string column that files store as another type.
const (
	Binary   = "binary"   // the string's own bytes, not marked as text in the file
	Bytes    = "bytes"    // bytes that the string represents as \x and hex digits; "bytes 16" has a fixed length
	UUID     = "uuid"     // the 16 bytes of a UUID
	Interval = "interval" // months, days and milliseconds
)

// Int128 is the Field.Stored value of a wide decimal of scale 0 that holds integers of 128 bits.
const Int128 = "int128"

// IntervalText occurs only in the shapes that a sink records. The column holds intervals in a database's spelling, which
// a stored plan may read as text.
const IntervalText = "interval text"

const enum = "enum"

// Enum returns the Field.Stored value for a string that is one of the labels, and has their order, as in
// "enum|low|very+high". The labels are URL-escaped.
func Enum(labels []string) string {
	words := []string{enum}
	for _, label := range labels {
		words = append(words, url.QueryEscape(label))
	}
	return strings.Join(words, "|")
}

// IsEnum reports whether the field is stored as Enum.
func (f *Field) IsEnum() bool { return strings.HasPrefix(f.Stored, enum) }

// Labels returns the labels of a field that is stored as Enum, or nil if they are malformed.
func (f *Field) Labels() (labels []string) {
	for _, word := range strings.Split(f.Stored, "|")[1:] {
		label, err := url.QueryUnescape(word)
		if err != nil {
			return nil
		}
		labels = append(labels, label)
	}
	return labels
}

// HasIntervals reports whether the field, or a part of it, is stored as Interval.
func (f *Field) HasIntervals() bool {
	return f.Stored == Interval || strings.Contains(f.Stored, "["+Interval+"]")
}

// maxFixedLength is the maximum length of a fixed-length byte column. Longer values are stored as variable-length
// bytes.
const maxFixedLength = 1 << 16

// FixedBytes returns the Field.Stored value for byte strings of the fixed length n.
func FixedBytes(n int) string {
	if n < 1 || n > maxFixedLength {
		return Bytes
	}
	return Bytes + " " + strconv.Itoa(n)
}

// FixedLength returns the length of a field stored as FixedBytes, or 0 for any other field.
func (f *Field) FixedLength() int {
	n, err := strconv.Atoi(strings.TrimPrefix(f.Stored, Bytes+" "))
	if err != nil || f.Stored != FixedBytes(n) {
		return 0
	}
	return n
}

// DecimalField returns a field with the Type and Stored that correspond to SQL's DECIMAL(digits, scale). Type is ""
// if no type can represent it.
func DecimalField(digits, scale int) Field {
	f := Field{Type: DecimalOf(digits, scale)}
	if f.Type != "" && digits > 0 && digits != Digits(f.Type) {
		f.Stored = strconv.Itoa(digits) + " digits"
	}
	return f
}

// Digits returns the precision with which files store a decimal field.
func (f *Field) Digits() int {
	scale, _ := Scale(f.Type)
	n, err := strconv.Atoi(strings.TrimSuffix(f.Stored, " digits"))
	if err != nil || n < 1 || DecimalOf(n, scale) != f.Type {
		return Digits(f.Type)
	}
	return n
}

// ParseStored returns the canonical form of a Field.Stored value, and false if the value is invalid for the type.
// The value is a Storage for a timestamp or duration, a Shape for a list or JSON, a precision such as "15 digits"
// or Int128 for a decimal, and Binary, Bytes, UUID, Interval or Enum for a string.
func ParseStored(typ, stored string) (string, bool) {
	f := &Field{Type: typ, Stored: stored}
	if stored == Int128 {
		return stored, typ == WideDecimal(0)
	}
	if scale, ok := Scale(typ); ok {
		return DecimalField(f.Digits(), scale).Stored, stored == strconv.Itoa(f.Digits())+" digits"
	}
	switch {
	case f.IsEnum():
		return stored, typ == "string" && stored == Enum(f.Labels())
	case typ == "string":
		return stored, stored == Binary || stored == Bytes || stored == UUID || stored == Interval || stored == IntervalText || f.FixedLength() > 0
	case isNested(typ):
		s, ok := parseShape(stored, 0)
		return s.StoredAs(typ), ok && (s.Type == List || typ == "json" && len(s.Of) > 0)
	}
	s, ok := ParseStorage(typ, stored)
	return s.Stored(typ), ok
}

// MergeStored returns the Stored value for a column that has the type of f and holds the values of both f and other.
func (f *Field) MergeStored(other *Field) string {
	scale, decimal := Scale(f.Type)
	switch {
	case f.Stored == other.Stored && f.Type == other.Type:
		return f.Stored
	case decimal:
		return DecimalField(max(f.Digits(), other.Digits()), scale).Stored
	case isNested(f.Type):
		if s, ok := f.Shape().Merge(other.Shape()); ok {
			return s.StoredAs(f.Type)
		}
	case f.Type == "time" || f.Type == "duration":
		return f.mergeStorage(other)
	case strings.HasPrefix(f.Stored, Bytes) && strings.HasPrefix(other.Stored, Bytes):
		return Bytes
	case strings.HasPrefix(f.Stored, Interval) && strings.HasPrefix(other.Stored, Interval):
		return IntervalText
	case f.IsEnum() && other.IsEnum() && extends(f.Labels(), other.Labels()):
		return f.Stored
	case f.IsEnum() && other.IsEnum() && extends(other.Labels(), f.Labels()):
		return other.Stored
	}
	return ""
}

// extends reports whether labels has all of others, in the same order.
func extends(labels, others []string) bool {
	shared := slices.DeleteFunc(labels, func(label string) bool { return !slices.Contains(others, label) })
	return slices.Equal(shared, others)
}

// ReadAsBytes updates Stored for a field that the source lists in ReadOptions.Bytes.
func (f *Field) ReadAsBytes() {
	if f.Stored == Binary {
		f.Stored = Bytes
	}
	f.Stored = strings.ReplaceAll(f.Stored, "["+Binary+"]", "["+Bytes+"]")
}

// HasBytes reports whether the field, or any nested part of it, is stored as Bytes.
func (f *Field) HasBytes() bool {
	return f.Stored == Bytes || strings.Contains(f.Stored, "["+Bytes+"]")
}
