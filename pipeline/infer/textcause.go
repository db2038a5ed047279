package infer

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/types/text"
)

// textCause determines why a column is text although most of its values are numbers or dates.
type textCause struct {
	numbers, dates, withSymbol int
	symbol                     rune
	negative                   string   // an example with a trailing minus or in parentheses
	trailingPoint              string   // an example that ends with a decimal point
	longNumber                 string   // an example with more digits than a float preserves
	others                     []string // distinct values that match no category above; if there are maxOthers of them, no single cause is reported
	otherCount                 int      // total number of values that match no category above
	hasCode                    bool     // some value is a code, such as 01234
	xmlWords, xmlOthers        int      // the values of an XML column without any digit, and with one
}

// countXML records a value of an XML column, in its JSON form. Null markers say nothing about the column.
func (o *textCause) countXML(raw []byte) {
	if bytes.ContainsAny(raw, "0123456789") {
		o.xmlOthers++
	} else if !isBlank(raw) && !slices.Contains(nullMarkers, strings.Trim(string(raw), `"`)) {
		o.xmlWords++
	}
}

// isMostlyWords reports whether the numbers in an XML column are incidental, as they would be in a CSV file.
func (o *textCause) isMostlyWords() bool { return o.xmlWords > o.xmlOthers }

const maxOthers = 3

// add records a value of a text column. If this value turned the column into text, prevType and prevCount are the
// type and the number of the earlier values.
func (o *textCause) add(s, prevType string, prevCount int) {
	if len(o.others) == maxOthers {
		return
	}
	switch prevType {
	case "int64", "float64":
		o.numbers += prevCount
	case "time":
		o.dates += prevCount
	}
	_, numberErr := text.Float([]byte(s), 64)
	_, timeErr := text.Time([]byte(s), "")
	symbolAt := strings.IndexFunc(s, func(c rune) bool { return c == '%' || unicode.Is(unicode.Sc, c) })
	switch {
	case isFloat(s):
		o.numbers++
	case numberErr == nil:
		o.numbers++
		o.longNumber, o.hasCode = s, o.hasCode || !strings.Contains(s, ".")
	case strings.Trim(s, "0123456789") == "":
		o.hasCode, o.others = true, make([]string, maxOthers)
	case timeErr == nil:
		o.dates++
	case isAccountingNegative(s):
		o.numbers++
		o.negative = s
	case len(s) > 1 && isFloat(strings.TrimSuffix(s, ".")):
		o.numbers++
		o.trailingPoint = s
	case symbolAt >= 0 && strings.ContainsAny(s, "0123456789") && !strings.ContainsFunc(s, unicode.IsLetter):
		o.withSymbol++
		o.symbol = []rune(s[symbolAt:])[0]
	default:
		o.otherCount++
		if !slices.Contains(o.others, s) {
			o.others = append(o.others, s)
		}
	}
}

// isAccountingNegative reports whether s is a negative number in SAP or accounting notation: 5- or (5).
func isAccountingNegative(s string) bool {
	if n, ok := strings.CutSuffix(s, "-"); ok {
		return isFloat(n)
	}
	n, ok := strings.CutPrefix(s, "(")
	n, closed := strings.CutSuffix(n, ")")
	return ok && closed && isFloat(n)
}

// reason explains why the column is text, as a message suffix. It returns "" if there is no single cause.
func (o *textCause) reason() string {
	kind, matching := "number", o.numbers
	if o.dates > matching {
		kind, matching = "date", o.dates
	}
	switch {
	case len(o.others) == maxOthers || o.otherCount > 0 && o.otherCount >= matching+o.withSymbol:
		return ""
	case o.otherCount > 0:
		s := o.others[0]
		if digits, signed := strings.CutPrefix(s, "+"); signed && kind == "number" && isFloat(digits) {
			return fmt.Sprintf(" because %.40s may be a number or a phone number; declare the type in a contract", s)
		}
		return fmt.Sprintf(" because %.40q is not a %s; if it means a missing value, add null=%.40q to @source", s, kind, s)
	case o.withSymbol > 0:
		return fmt.Sprintf(" because its numbers contain the symbol %q; remove it with the replace function", o.symbol)
	case o.negative != "":
		return fmt.Sprintf(" because %.40s may be a negative number or a code; declare the type in a contract", o.negative)
	case o.trailingPoint != "" && o.numbers > 1:
		return fmt.Sprintf(" because %.40s may be a number or a list item label; declare the type in a contract", o.trailingPoint)
	case o.longNumber != "" && !strings.Contains(o.longNumber, "."):
		return fmt.Sprintf(" because %.40s has more digits than a float can hold; if it is a number and not a code, declare the type in a contract", o.longNumber)
	case o.longNumber != "":
		return fmt.Sprintf(" because %.40s has more digits than a float can hold; use a cast step to convert it to float", o.longNumber)
	}
	return ""
}
