package streamsql

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

// query is a SQL step with a sink of the same name. It can read the stream "events" and the changing table "latest".
type query struct{ name, text string }

// kind turns some items of the corpus into the queries of one pipeline.
type kind struct {
	itemsPerPipeline int
	queries          func(items []string) []query
}

var kinds = map[string]kind{
	"scalar": {24, func(values []string) []query { return slices.Concat(asArguments(values), asKeys(values)) }},
	"nested": {24, func(values []string) []query { // Release 0.4 cannot compare these values.
		return slices.Concat(asArguments(values), asKeys(formatEach("to_json(%[1]s)::text", values)))
	}},
	"aggregate": {24, func(calls []string) []query {
		return []query{windowAggregates(calls), tableAggregates(calls, "events"), tableAggregates(calls, "latest")}
	}},
	"unwindowed": {24, func(calls []string) []query { // Release 0.4 refuses these calls in a window of time.
		return []query{tableAggregates(calls, "events"), tableAggregates(calls, "latest")}
	}},
	"arrival": {24, func(calls []string) []query { // A changing table has no order of arrival.
		return []query{windowAggregates(calls), tableAggregates(calls, "events")}
	}},
	"window": {24, func(calls []string) []query {
		return overBothTables("SELECT seq, " + selectList(calls) + " FROM TABLE WINDOW w AS (PARTITION BY k ORDER BY seq)")
	}},
	"table":  {1, func(texts []string) []query { return overBothTables(texts[0]) }},
	"stream": {1, func(texts []string) []query { return []query{{name: "query", text: texts[0]}} }},
}

const (
	openWindow = "tumble(events, at, INTERVAL '1 hour')"
	withLatest = "WITH latest AS (SELECT DISTINCT ON (id) * FROM events ORDER BY id, seq DESC)\n"
)

// formatEach formats each item with its number.
func formatEach(format string, items []string) []string {
	var all []string
	for i, item := range items {
		all = append(all, fmt.Sprintf(format, item, i+1))
	}
	return all
}

func selectList(values []string) string {
	return strings.Join(formatEach("\n  %s AS c%d", values), ",") + "\n"
}

// windowAggregates selects max(at), because release 0.4 otherwise drops that column of a wide table before the window.
func windowAggregates(calls []string) query {
	return query{name: "window_aggregates", text: "SELECT k, max(at)," + selectList(calls) + "FROM " + openWindow + " GROUP BY k, window_start"}
}

func tableAggregates(calls []string, table string) query {
	return query{name: table + "_aggregates", text: "SELECT k," + selectList(calls) + "FROM " + table + " GROUP BY k"}
}

// asArguments uses an aggregate that accepts every type, and that returns a value from before the checkpoint.
func asArguments(values []string) []query {
	calls := formatEach("min_by(%[1]s, seq)", values)
	return []query{windowAggregates(calls), tableAggregates(calls, "latest")}
}

func asKeys(values []string) []query {
	groups := "SELECT sum(seq) AS total, max(at)," + selectList(values)
	keys := strings.Join(formatEach("c%[2]d", values), ", ")
	join := func(table string, conditions ...string) string {
		conditions = append(conditions, joinConditions(values)...)
		return fmt.Sprintf("SELECT x.seq, y.seq AS other FROM %[1]s x JOIN (SELECT seq, at,%[2]sFROM %[1]s) y ON %[3]s",
			table, selectList(values), strings.Join(conditions, "\n  AND "))
	}
	return []query{
		{name: "window_keys", text: groups + "FROM " + openWindow + " GROUP BY window_start, " + keys},
		{name: "latest_keys", text: groups + "FROM latest GROUP BY " + keys},
		{name: "interval_join", text: join("events", "y.at BETWEEN x.at AND x.at + INTERVAL '1 hour'")},
		{name: "latest_join", text: join("latest")},
	}
}

var timeColumn = regexp.MustCompile(`\b(dt|ts|ts_ms|ts_ns|tz|american)\b`)

func joinConditions(values []string) []string {
	var conditions []string
	for i, value := range values {
		format := "(%s) = c%d"
		if timeColumn.MatchString(value) { // Release 0.4 takes an equality of two time columns for the join's interval.
			format = "(%s) = coalesce(c%d, c%[2]d)"
		}
		conditions = append(conditions, fmt.Sprintf(format, value, i+1))
	}
	return conditions
}

func overBothTables(text string) []query {
	return []query{
		{name: "events_query", text: strings.ReplaceAll(text, "TABLE", "events")},
		{name: "latest_query", text: strings.ReplaceAll(text, "TABLE", "latest")},
	}
}

func pipelineText(queries []query) string {
	blocks := []string{"@checkpoint(every=10ms)\nScenario: stored", `@source("file://events/", follow=true)`}
	for _, q := range queries {
		if strings.Contains(q.text, "latest") {
			q.text = withLatest + q.text
		}
		blocks = append(blocks,
			fmt.Sprintf("@step(\"sql\", name=%s)\n\"\"\"\n%s\n\"\"\"", q.name, q.text),
			fmt.Sprintf(`@sink("file://out/%[1]s.jsonl", name=%[1]s_sink)`, q.name))
	}
	return strings.Join(blocks, "\n\n") + "\n\n" + `@dlq("file://out/` + rejectedFile + `")` + "\n"
}

var alternatives = regexp.MustCompile(`\$\{(('[^']*'|[^}'])*)\}`)

// expand returns an item for each combination of alternatives.
func expand(item string) []string {
	at := alternatives.FindStringSubmatchIndex(item)
	if at == nil {
		return []string{strings.TrimSpace(item)}
	}
	var all []string
	for choice := range strings.FieldsSeq(item[at[2]:at[3]]) {
		all = append(all, expand(item[:at[0]]+choice+item[at[1]:])...)
	}
	return all
}

// readCorpus returns the text of each pipeline by its name, whose extension is that of its input files.
func readCorpus(t *testing.T) map[string]string {
	corpus, err := txtar.ParseFile("testdata/corpus.txt")
	must(t, err)
	pipelines := map[string]string{}
	for _, section := range corpus.Files {
		kind, ok := kinds[path.Dir(section.Name)]
		if !ok {
			t.Fatalf("section %s has an unknown kind", section.Name)
		}
		var items []string
		for item := range strings.FieldsFuncSeq(string(section.Data), func(r rune) bool { return r == ';' || r == '\n' }) {
			items = append(items, expand(item)...)
		}
		name, format, _ := strings.Cut(path.Base(section.Name), ".")
		for i, chunk := range slices.Collect(slices.Chunk(items, kind.itemsPerPipeline)) {
			pipelines[fmt.Sprintf("%s-%02d.%s", name, i+1, format)] = pipelineText(kind.queries(chunk))
		}
	}
	return pipelines
}
