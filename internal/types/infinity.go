package types

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// InfiniteSeconds is the Unix time that stands for infinity in a date or a timestamp. Its negation stands for -infinity.
//
// Both are midnights beyond the range of every finite time, so comparisons, keys and casts between dates and timestamps
// need no special case. Checkpoints hold them, so the number must not change.
const InfiniteSeconds = 86400 << 43

// ErrInfinite is the error of a function that has no result for an infinite time.
var ErrInfinite = errors.New("the operation is not defined for an infinite date or timestamp; test for one with isfinite")

// Infinity returns infinity for the sign 1, and -infinity for -1.
func Infinity(sign int64) time.Time { return time.Unix(sign*InfiniteSeconds, 0).UTC() }

// AreInfinite reports whether the seconds of a Unix time stand for infinity or -infinity.
func AreInfinite(seconds int64) bool {
	return seconds == InfiniteSeconds || seconds == -InfiniteSeconds
}

// IsInfinite reports whether t is infinity or -infinity.
func IsInfinite(t time.Time) bool { return AreInfinite(t.Unix()) }

// InfinityName returns "infinity" or "-infinity", and "" for a finite time.
func InfinityName(t time.Time) string {
	switch t.Unix() {
	case InfiniteSeconds:
		return "infinity"
	case -InfiniteSeconds:
		return "-infinity"
	}
	return ""
}

// InfinityNamed is the inverse of InfinityName.
func InfinityNamed(name string) (time.Time, bool) {
	switch name {
	case "infinity":
		return Infinity(1), true
	case "-infinity":
		return Infinity(-1), true
	}
	return time.Time{}, false
}

// ParseInfinity is like InfinityNamed, but also accepts the other spellings of a cast: capitals, and inf.
func ParseInfinity(text string) (time.Time, bool) {
	if len(text) > len("-infinity") {
		return time.Time{}, false
	}
	text = strings.ToLower(text)
	if strings.HasSuffix(text, "inf") {
		text += "inity"
	}
	return InfinityNamed(text)
}

// HasInfinity reports whether a value is an infinite time, or contains one.
func HasInfinity(v Value) bool {
	switch v := v.(type) {
	case time.Time:
		return IsInfinite(v)
	case []Value:
		return slices.ContainsFunc(v, HasInfinity)
	}
	return false
}
