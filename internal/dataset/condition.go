package dataset

import (
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/runink/runink/internal/plan"
)

// A plan has the rules missingValues, invalidValues and range only as conditions. This file reads their keys back from the
// forms that pipeline/compile writes; the tests of pipeline/odcs hold the two together.

const (
	quotedText = `"(?:[^"\\]|\\.)*"`
	// literal is a text, a time, a duration, a number or a boolean.
	literal = `(?:` + quotedText + `|(?:time|duration)\(` + quotedText + `\)|[\w.+-]+)`
	list    = `\[(` + literal + `(?:, ` + literal + `)*)\]`
)

// pattern compiles at the first use, so that no command starts later for it.
func pattern(text string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
}

var (
	literals    = pattern(literal)
	textOrParam = pattern(quotedText + `|'(?:[^'\\]|\\.)*'|` + "`[^`]*`" + `|\$\w+`)
	// tests are what may follow the column's name, by the key that it stands for.
	tests = map[string]func() *regexp.Regexp{
		"validValues": pattern(`^ in ` + list),
		"pattern":     pattern(`^ matches (` + quotedText + `)`),
		"min":         pattern(`^ >= (` + literal + `)`),
		"max":         pattern(`^ <= (` + literal + `)`),
	}
)

// readCondition returns the keys from which a rule's condition was made. ok is false if it has another form.
func readCondition(q *plan.Quality) (keys []plan.Rule, ok bool) {
	if len(q.Columns) != 1 {
		return nil, false
	}
	column, rest := "`"+strings.ReplaceAll(q.Columns[0], "`", "``")+"`", q.Holds
	if q.Metric == plan.MetricMissing {
		return readMissing(column, rest)
	}
	if inner, found := strings.CutPrefix(rest, column+" == nil or ("); found {
		rest = strings.TrimSuffix(inner, ")")
	}
	for rest != "" {
		var key plan.Rule
		if key, rest, ok = readTest(column, strings.TrimPrefix(rest, " and ")); !ok {
			return nil, false
		}
		keys = append(keys, key)
	}
	return keys, true
}

func readMissing(column, holds string) (keys []plan.Rule, ok bool) {
	switch rest := strings.TrimPrefix(strings.TrimPrefix(holds, column+" != nil"), " and "); rest {
	case column + ` != ""`: // the default of a text
		return nil, true
	case "":
		return []plan.Rule{{Name: "missingValues"}}, true
	default:
		key, rest, ok := readTest(column, strings.TrimPrefix(rest, "not ("))
		return []plan.Rule{{Name: "missingValues", Args: key.Args}}, ok && key.Name == "validValues" && rest == ")"
	}
}

// readTest reads one test of a column at the start of a condition.
func readTest(column, holds string) (key plan.Rule, rest string, ok bool) {
	if holds, ok = strings.CutPrefix(holds, column); !ok {
		return key, "", false
	}
	for name, test := range tests {
		m := test().FindStringSubmatch(holds)
		if m == nil {
			continue
		}
		key.Name = name
		for _, value := range literals().FindAllString(m[1], -1) {
			if i := strings.IndexByte(value, '"'); i >= 0 {
				var err error
				if value, err = strconv.Unquote(strings.TrimSuffix(value[i:], ")")); err != nil {
					return key, "", false
				}
			}
			key.Args = append(key.Args, value)
		}
		return key, holds[len(m[0]):], true
	}
	return key, "", false
}
