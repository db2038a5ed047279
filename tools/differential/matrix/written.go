package matrix

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// writtenOperations returns the operations whose faults lie in the text of the query, and not in the types of its values.
// Each call is drawn as a whole, and has one case.
func writtenOperations() []*operation {
	return []*operation{
		{name: "member_names", write: generator.memberAccess},
		{name: "template_format", write: generator.templateFormat, inPostgres: true},
		{name: "percent_format", write: generator.percentFormat},
		{name: "grouping_sets", write: generator.groupingSets, inPostgres: true},
	}
}

// memberAccess makes a value with a named member, and reads that member under the same or another spelling.
func (g generator) memberAccess() string {
	spellings := []string{"orderNo", "orderNo", "ORDERNO", "orderno"}
	value := pick(g, []string{
		"struct_pack($n := 4)", `struct_pack("$n" := 4)`, "{$n: 4}", "{'$n': 4}", "struct_insert({'a': 1}, $n := 4)", "struct_update({'a': 1}, $n := 4)",
		"CAST(ROW(4) AS STRUCT($n INTEGER))", "CAST(struct_pack($n := 4) AS STRUCT($n BIGINT))", "struct_pack(({'$n': 4}).$n)", "MAP {'$n': 4}", "json_object('$n', 4)",
	})
	read := pick(g, []string{"to_json($v)->>'$n'", "($v).$n", `($v)."$n"`, "($v)['$n']", "(to_json($v)).$n", "to_json($v)", "json_keys(to_json($v))"})
	return strings.NewReplacer("$v", strings.ReplaceAll(value, "$n", pick(g, spellings)), "$n", pick(g, spellings)).Replace(read)
}

// formatField is a part of a time in the three notations.
type formatField struct{ template, percent, layout string }

// formatFields holds the alternatives for each part of a time.
var formatFields = [][]formatField{
	{{"YYYY", "%Y", "2006"}, {"YY", "%y", "06"}, {"yy", "%y", "06"}},
	{{"MM", "%m", "01"}, {"FMMM", "%-m", "1"}, {"Mon", "%b", "Jan"}, {"FMMonth", "%B", "January"}},
	{{"DD", "%d", "02"}, {"FMDD", "%-d", "2"}},
	{{"HH24", "%H", "15"}, {"HH12 AM", "%I %p", "03 PM"}, {"HH12", "%I", "03"}, {"HH", "%I", "03"}},
	{{"MI", "%M", "04"}},
	{{"SS", "%S", "05"}, {"SS.MS", "%S.%g", "05.000"}, {"SS.US", "%S.%f", "05.000000"}},
}

// formattedTime draws a time and a format, in which parts may be missing or out of order. text is the time in that format.
func (g generator) formattedTime(notation func(formatField) string) (literal, format, text string) {
	// Two digits of a year change their century at 69 or 70, and a clock of 12 hours starts again at 0 and 12.
	t := time.Date(pick(g, []int{1900, 1968, 1969, 1969, 1970, 1999, 2000, 2024, 2069}), time.Month(1+g.IntN(12)), 1+g.IntN(28),
		pick(g, []int{0, 1, 11, 12, 13, 23}), g.IntN(60), g.IntN(60), 1000*g.IntN(1e6), time.UTC)
	parts := slices.Clone(formatFields[:3+g.IntN(4)])
	g.Shuffle(3, func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	if g.IntN(4) == 0 {
		parts = parts[1:]
	}
	var formats, texts []string
	for _, alternatives := range parts {
		f := pick(g, alternatives)
		formats = append(formats, notation(f))
		texts = append(texts, t.Format(f.layout))
	}
	separator := pick(g, []string{".", "-", "/", " ", ", "})
	return "TIMESTAMP '" + t.Format("2006-01-02 15:04:05.999999") + "'", "'" + strings.Join(formats, separator) + "'", "'" + strings.Join(texts, separator) + "'"
}

func (g generator) templateFormat() string {
	literal, format, text := g.formattedTime(func(f formatField) string { return f.template })
	return pick(g, []string{"to_char(" + literal, "to_date(" + text, "to_timestamp(" + text}) + ", " + format + ")"
}

func (g generator) percentFormat() string {
	literal, format, text := g.formattedTime(func(f formatField) string { return f.percent })
	return pick(g, []string{"strftime(" + literal, "strptime(" + text, "try_strptime(" + text}) + ", " + format + ")"
}

// groupingSets returns the sorted rows of a query as one text. Its keys often have the same value under different names.
func (g generator) groupingSets() string {
	const table = "(VALUES (1, 5), (2, 5), (2, NULL)) t(v, w)"
	names := []string{"p", "q", "r"}
	var items, expressions []string
	for _, name := range names {
		expressions = append(expressions, pick(g, []string{"v", "v", "v", "w", "v + 1"}))
		items = append(items, expressions[len(items)]+" AS "+name)
	}
	selected, from, keys, mask := strings.Join(items, ", "), table, names, "0"
	switch g.IntN(4) {
	case 0:
		keys = []string{"1", "2", "3"}
	case 1:
		keys = expressions
		mask = "GROUPING(" + strings.Join(keys, ", ") + ")"
	case 2:
		selected, from = strings.Join(names, ", "), "(SELECT "+selected+" FROM "+table+") u"
		mask = "GROUPING(" + strings.Join(keys, ", ") + ")"
	}
	sets := pick(g, []string{"GROUPING SETS ((%s), (%s), (%s))", "GROUPING SETS ((%s, %s), (%s), ())", "ROLLUP (%s, %s, %s)", "CUBE (%s, %s), %s", "%s, ROLLUP (%s, %s)"})
	order := g.Perm(len(keys))
	query := fmt.Sprintf("SELECT %s, count(*) AS n, %s AS m FROM %s GROUP BY "+sets, selected, mask, from, keys[order[0]], keys[order[1]], keys[order[2]])
	var digits []string
	for i, name := range append(names, "n", "m") {
		digits = append(digits, "coalesce("+name+", 9) * 1"+strings.Repeat("0", i))
	}
	return "(SELECT string_agg(CAST(x AS VARCHAR), ' ' ORDER BY x) FROM (SELECT " + strings.Join(digits, " + ") + " AS x FROM (" + query + ") g) h)"
}
