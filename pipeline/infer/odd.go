package infer

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/pipeline/format/text"
)

// odd finds out why a column is text although most of its values are numbers or dates.
type odd struct {
	numbers, dates, signed int
	sign                   rune
	below                  string   // a number with a minus behind it or in brackets
	pointed                string   // a number with nothing behind its point
	long                   string   // a number of more digits than a float keeps
	others                 []string // different ones; there is no single reason where three are
	count                  int      // of others
	code                   bool     // some value is one, such as 01234
}

const maxOthers = 3

// add takes a value of a column that is text. was is the type that the values before it had, of
// which there were so many.
func (o *odd) add(s, was string, before int) {
	if len(o.others) == maxOthers {
		return
	}
	switch was {
	case "int64", "float64":
		o.numbers += before
	case "time":
		o.dates += before
	}
	_, noNumber := text.Float([]byte(s), 64)
	_, noTime := text.Time([]byte(s), "")
	sign := strings.IndexFunc(s, func(c rune) bool { return c == '%' || unicode.Is(unicode.Sc, c) })
	switch {
	case isFloat(s):
		o.numbers++
	case noNumber == nil:
		o.numbers++
		o.long, o.code = s, o.code || !strings.Contains(s, ".")
	case strings.Trim(s, "0123456789") == "":
		o.code, o.others = true, make([]string, maxOthers)
	case noTime == nil:
		o.dates++
	case isBelow(s):
		o.numbers++
		o.below = s
	case len(s) > 1 && isFloat(strings.TrimSuffix(s, ".")):
		o.numbers++
		o.pointed = s
	case sign >= 0 && strings.ContainsAny(s, "0123456789") && !strings.ContainsFunc(s, unicode.IsLetter):
		o.signed++
		o.sign = []rune(s[sign:])[0]
	default:
		o.count++
		if !slices.Contains(o.others, s) {
			o.others = append(o.others, s)
		}
	}
}

// isBelow reports whether SAP and bookkeepers write a number below zero so: 5- and (5).
func isBelow(s string) bool {
	if n, ok := strings.CutSuffix(s, "-"); ok {
		return isFloat(n)
	}
	n, ok := strings.CutPrefix(s, "(")
	n, end := strings.CutSuffix(n, ")")
	return ok && end && isFloat(n)
}

// why returns the reason, "" if there is no single one.
func (o *odd) why() string {
	kind, alike := "number", o.numbers
	if o.dates > alike {
		kind, alike = "date", o.dates
	}
	switch {
	case len(o.others) == maxOthers || o.count > 0 && o.count >= alike+o.signed:
		return ""
	case o.count > 0:
		s := o.others[0]
		return fmt.Sprintf(", because %.40q is no %s; if it stands for a missing value, add null=%.40q to @source", s, kind, s)
	case o.signed > 0:
		return fmt.Sprintf(", because its numbers have the sign %q; the function replace takes it off", o.sign)
	case o.below != "":
		return fmt.Sprintf(", because %.40s may be a number below zero or a code; a contract says which", o.below)
	case o.pointed != "" && o.numbers > 1:
		return fmt.Sprintf(", because %.40s may be a number or an item of a list; a contract says which", o.pointed)
	case o.long != "" && !strings.Contains(o.long, "."):
		return fmt.Sprintf(", because %.40s has more digits than a float keeps; if it is a number and no code, a contract says its type", o.long)
	case o.long != "":
		return fmt.Sprintf(", because %.40s has more digits than a float keeps; the step cast makes floats of it", o.long)
	}
	return ""
}
