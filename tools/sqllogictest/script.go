package main

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// record is a statement or a query of a test file.
type record struct {
	line     int
	sql      string
	isQuery  bool
	mustFail bool
	types    string // one letter for each column: Integer, Real or Text
	sorting  string // rowsort, valuesort, or anything else for the order of the query
	expected []string
	// hasResult is false if the file only says that several queries have the same result.
	hasResult bool
	// nullsFirst is true if the file has changed the order of nulls, so that the order of its results does not apply.
	nullsFirst bool
}

type line struct {
	number int
	text   string
}

// dialect is the database whose skipif and onlyif lines apply.
const dialect = "postgresql"

// parseScript returns the records of a file in the format of sqllogictest, with DuckDB's extensions.
func parseScript(text string) (records []record) {
	var lines []line
	for l := range strings.Lines(text) {
		lines = append(lines, line{len(lines) + 1, strings.TrimRight(l, "\r\n")})
	}
	lines = unroll(lines)
	skipNext, skipAll, nullsFirst := false, false, false
	for i := 0; i < len(lines); i++ {
		words := append(strings.Fields(lines[i].text), "", "", "")
		switch words[0] {
		case "skipif", "onlyif":
			skipNext = skipNext || (words[1] == dialect) == (words[0] == "skipif")
		case "mode":
			skipAll = words[1] == "skip" || skipAll && words[1] != "unskip"
		case "halt":
			if !skipNext {
				return records
			}
			skipNext = false
		case "statement", "query":
			r := record{line: lines[i].number, isQuery: words[0] == "query", mustFail: words[1] == "error", types: words[1], sorting: words[2]}
			for i++; i < len(lines) && lines[i].text != ""; i++ {
				switch text := lines[i].text; {
				case r.hasResult:
					r.expected = append(r.expected, text)
				case text == "----":
					r.hasResult = true
				default:
					r.sql += text + "\n"
				}
			}
			if hasLabel := words[3] != ""; hasLabel && len(r.expected) == 0 {
				r.hasResult = false
			}
			nullsFirst = nullsFirst || strings.Contains(r.sql, "default_null_order")
			if r.nullsFirst = nullsFirst; !skipNext && !skipAll {
				records = append(records, r)
			}
			skipNext = false
		}
	}
	return records
}

// maxIterations shortens the loops that only repeat a test to provoke a race.
const maxIterations = 8

var loopStart = regexp.MustCompile(`^(concurrent)?(loop|foreach) \w+ `)

// unroll replaces each loop with copies of its body.
func unroll(lines []line) (out []line) {
	for i := 0; i < len(lines); i++ {
		if !loopStart.MatchString(lines[i].text) {
			out = append(out, lines[i])
			continue
		}
		words, start := strings.Fields(lines[i].text), i+1
		for depth := 1; depth > 0 && i+1 < len(lines); {
			if i++; loopStart.MatchString(lines[i].text) {
				depth++
			} else if strings.HasPrefix(lines[i].text, "endloop") {
				depth--
			}
		}
		for _, value := range loopValues(words) {
			body, replacer := slices.Clone(lines[start:i+1]), strings.NewReplacer("${"+words[1]+"}", value, "{"+words[1]+"}", value)
			for k := range body {
				body[k].text = replacer.Replace(body[k].text)
			}
			out = append(out, unroll(body)...)
		}
	}
	return out
}

// typeGroups expands DuckDB's names for groups of types.
var typeGroups = strings.NewReplacer(
	"<signed>", "tinyint integer bigint", "<unsigned>", "utinyint ubigint", "<integral>", "tinyint integer bigint ubigint",
	"<numeric>", "tinyint integer bigint ubigint float double", "<alltypes>", "integer bigint float double bool varchar",
)

func loopValues(words []string) (values []string) {
	if strings.HasSuffix(words[0], "foreach") {
		return strings.Fields(typeGroups.Replace(strings.Join(words[2:], " ")))
	}
	from, err1 := strconv.Atoi(words[2])
	to, err2 := strconv.Atoi(words[len(words)-1])
	for n := from; err1 == nil && err2 == nil && n < min(to, from+maxIterations); n++ {
		values = append(values, strconv.Itoa(n))
	}
	return values
}
