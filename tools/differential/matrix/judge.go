package matrix

import (
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// verdict is the outcome of a case.
type verdict string

const (
	right    verdict = "right"
	bothFail verdict = "error as expected"
	open     verdict = "open" // Runink fails, and the databases disagree
	excepted verdict = "excepted"

	wrongValue     verdict = "wrong"
	wrongType      verdict = "type"
	wrongRefusal   verdict = "refused"
	wrongRejection verdict = "rejected"
	wrongAnswer    verdict = "accepted" // Runink answers, and both databases fail
	crash          verdict = "crashed"
)

func (v verdict) isFailure() bool { return v != right && v != bothFail && v != open && v != excepted }

// comparison holds the answers to one case.
type comparison struct {
	got     answer
	meaning answer // of the database whose meaning Runink has
	other   answer
	// isBasic is true for an operator on values of one type. Runink must have it even if PostgreSQL lacks that type.
	isBasic bool
}

// want returns the answer that Runink must give if it answers. The other database defines the functions that only it has.
func (c comparison) want() answer {
	if c.meaning.status != answered && c.other.status == answered {
		return c.other
	}
	return c.meaning
}

func (c comparison) judge() verdict {
	switch want := c.want(); {
	case c.got.status == crashed:
		return crash
	case c.got.status != answered:
		return c.judgeError()
	case want.status != answered:
		return wrongAnswer
	case c.meaning.status == answered && c.got.typ == want.typ:
		if !same(c.got, want, values.Close) {
			return wrongValue
		}
		return right
	case !alike(c.got, want):
		return wrongValue
	case c.meaning.status == answered && !strings.Contains(want.typ, `"NULL"`):
		return wrongType
	default:
		return right
	}
}

func (c comparison) judgeError() verdict {
	undisputed := alike(c.meaning, c.other) || c.other.status == absent && !c.meaning.isNull()
	// Runink need not have an overload that only one database has. But if it has, it must accept the same values.
	onlyOneHasIt := c.meaning.status == refused || c.other.status == refused
	switch {
	case c.want().status != answered:
		return bothFail
	case c.got.status == refused && (alike(c.meaning, c.other) || undisputed && c.isBasic):
		return wrongRefusal
	case c.got.status == rejected && (undisputed || onlyOneHasIt && !c.want().isNull()):
		return wrongRejection
	case c.meaning.status == rejected:
		return bothFail
	default:
		return open
	}
}

// isUndisputed reports whether Runink's answer is right to the last digit, and has a type.
func (c comparison) isUndisputed() bool {
	isExact := c.judge() == right && same(c.got, c.meaning, values.Equal) && !strings.Contains(c.meaning.typ, `"NULL"`)
	return isExact && (alike(c.meaning, c.other) || c.other.status == refused || c.other.status == absent)
}

func same(a, b answer, equal func(typ string, x, y *string) bool) bool {
	return slices.EqualFunc(a.values, b.values, func(x, y *string) bool { return equal(b.typ, x, y) })
}

// alike reports whether two answers have the same values, although their types or their notation may differ.
func alike(a, b answer) bool {
	if a.status != answered || b.status != answered {
		return false
	}
	tolerance := 0.0
	switch types := a.typ + b.typ; {
	case a.typ == "VARCHAR" && b.typ == "VARCHAR":
		return same(a, b, values.Equal)
	case b.typ == otherType && a.typ == "BOOLEAN[]":
		return same(a, b, func(_ string, x, y *string) bool {
			return x == y || x != nil && y != nil && shortBooleans.Replace(*x) == *y
		})
	case strings.Contains(types, "FLOAT"):
		tolerance = 1e-6
	case strings.Contains(types, "DOUBLE"):
		tolerance = 1e-12
	}
	return same(a, b, func(_ string, x, y *string) bool {
		if x == nil || y == nil {
			return x == y
		}
		return slices.EqualFunc(tokens(*x), tokens(*y), func(p, q string) bool { return p == q || sameNumber(p, q, tolerance) })
	})
}

var shortBooleans = strings.NewReplacer("true", "t", "false", "f", " ", "", "[", "{", "]", "}")

// notation matches what differs between the texts of alike values: the punctuation of nested values, the names and
// nulls that PostgreSQL omits in a struct, and the time and zone that a date lacks.
var notation = regexp.MustCompile(`['"]\w+\\*['"]:|\b(NULL|null|BC)\b| 00:00:00|\+00\b|[][{}(),'"\\]`)

func tokens(text string) []string {
	return strings.Fields(notation.ReplaceAllString(strings.ReplaceAll(text, "-nan", "nan"), " "))
}

func sameNumber(a, b string, tolerance float64) bool {
	x, errX := strconv.ParseFloat(a, 64)
	y, errY := strconv.ParseFloat(b, 64)
	if errX != nil || errY != nil {
		return false
	}
	if tolerance > 0 {
		return x == y || math.IsNaN(x) && math.IsNaN(y) || tolerance > 1e-9 && float32(x) == float32(y) || math.Abs(x-y) <= tolerance*min(math.Abs(x), math.Abs(y), math.MaxFloat64)
	}
	exactX, okX := new(big.Rat).SetString(a)
	exactY, okY := new(big.Rat).SetString(b)
	return okX && okY && exactX.Cmp(exactY) == 0
}
