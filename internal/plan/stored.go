package plan

import (
	"strconv"
	"strings"
)

// Field.Stored of a text that files hold as something else than a string.
const (
	Binary   = "binary"   // its own bytes, of which the file does not say that they are text
	Bytes    = "bytes"    // the bytes that \x and hexadecimal digits stand for; "bytes 16" has a fixed length
	UUID     = "uuid"     // the 16 bytes of a UUID
	Interval = "interval" // months, days and milliseconds
)

// maxFixed is the longest fixed length of bytes. Longer ones are stored as bytes of any length.
const maxFixed = 1 << 16

// FixedBytes returns Field.Stored for bytes of one length.
func FixedBytes(n int) string {
	if n < 1 || n > maxFixed {
		return Bytes
	}
	return Bytes + " " + strconv.Itoa(n)
}

// FixedLength returns the length that FixedBytes was given, 0 for any other field.
func (f *Field) FixedLength() int {
	n, err := strconv.Atoi(strings.TrimPrefix(f.Stored, Bytes+" "))
	if err != nil || f.Stored != FixedBytes(n) {
		return 0
	}
	return n
}

// DecimalField returns the type and Stored of SQL's DECIMAL(digits, scale). The type is "" if there is none.
func DecimalField(digits, scale int) Field {
	f := Field{Type: DecimalOf(digits, scale)}
	if f.Type != "" && digits > 0 && digits != Digits(f.Type) {
		f.Stored = strconv.Itoa(digits) + " digits"
	}
	return f
}

// Digits returns the precision with which files hold a decimal.
func (f *Field) Digits() int {
	scale, _ := Scale(f.Type)
	n, err := strconv.Atoi(strings.TrimSuffix(f.Stored, " digits"))
	if err != nil || n < 1 || DecimalOf(n, scale) != f.Type {
		return Digits(f.Type)
	}
	return n
}

// ParseStored returns Field.Stored in its usual spelling, false if it does not fit the type. A time or a duration has a
// Storage, a list or JSON a Shape, a decimal its precision as in "15 digits", and a text one of Binary and its neighbours.
func ParseStored(typ, stored string) (string, bool) {
	f := &Field{Type: typ, Stored: stored}
	if scale, ok := Scale(typ); ok {
		return DecimalField(f.Digits(), scale).Stored, stored == strconv.Itoa(f.Digits())+" digits"
	}
	switch {
	case typ == "string":
		return stored, stored == Binary || stored == Bytes || stored == UUID || stored == Interval || f.FixedLength() > 0
	case isNested(typ):
		s, ok := parseShape(stored, 0)
		return s.StoredAs(typ), ok && (s.Type == List || typ == "json" && len(s.Of) > 0)
	}
	s, ok := ParseStorage(typ, stored)
	return s.Stored(typ), ok
}

// StoredWith returns Stored for a column of the type of f that also has the values of another field.
func (f *Field) StoredWith(other *Field) string {
	scale, decimal := Scale(f.Type)
	switch {
	case f.Stored == other.Stored && f.Type == other.Type:
		return f.Stored
	case decimal:
		return DecimalField(max(f.Digits(), other.Digits()), scale).Stored
	case isNested(f.Type):
		if s, ok := f.Shape().with(other.Shape()); ok {
			return s.StoredAs(f.Type)
		}
	case f.Type == "time" || f.Type == "duration":
		return f.storageWith(other)
	case strings.HasPrefix(f.Stored, Bytes) && strings.HasPrefix(other.Stored, Bytes):
		return Bytes
	}
	return ""
}

// ReadAsBytes changes Stored to what it is when the source has the field among Reading.Bytes.
func (f *Field) ReadAsBytes() {
	if f.Stored == Binary {
		f.Stored = Bytes
	}
	f.Stored = strings.ReplaceAll(f.Stored, "["+Binary+"]", "["+Bytes+"]")
}

// HasBytes reports whether the field, or a part of it, is stored as Bytes.
func (f *Field) HasBytes() bool {
	return f.Stored == Bytes || strings.Contains(f.Stored, "["+Bytes+"]")
}
