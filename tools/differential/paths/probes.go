package paths

import (
	"cmp"
	"strings"

	"github.com/runink/runink/tools/duckdb"
)

// probe is a query on the table t that shows one part of a column's meaning. Each id occurs once in its result.
type probe struct {
	name    string
	sql     string // see query for the placeholders
	duckDB  string // replaces sql in DuckDB; usually empty
	applies func(*dataType) bool
	ordered bool
	streams bool // can run on a stream
}

func anyType(*dataType) bool { return true }

// isComparable excludes the types on whose order DuckDB and PostgreSQL disagree, or that PostgreSQL lacks.
func isComparable(t *dataType) bool { return !t.has("json", "map") }

func hasTextForm(t *dataType) bool { return !t.nested() && !t.is("json", "binary") }

func only(names ...string) func(*dataType) bool {
	return func(t *dataType) bool { return t.is(names...) }
}

var (
	copyProbe = &probe{name: "copy", sql: "SELECT id, v FROM t", applies: anyType, streams: true}
	rankProbe = &probe{name: "rank", sql: "SELECT id, dense_rank() OVER (ORDER BY t.v) AS v FROM t", applies: isComparable}
	partProbe = &probe{name: "part", sql: "SELECT id, $part AS v FROM t", applies: (*dataType).nested}
	spanProbe = &probe{name: "span", sql: "SELECT 1 AS id, max(v) - min(v) AS v FROM t WHERE isfinite(v)", applies: only("date")}
	// exactPartProbe is for longMember.
	exactPartProbe = &probe{name: "exact part", sql: "SELECT id, $part::DECIMAL(38,2) AS v FROM t", applies: anyType}
)

// Groups and joins also use the ids beyond the first 32, so that a large table has many groups and few matches.
var probes = append([]*probe{
	copyProbe, rankProbe, partProbe, spanProbe,
	{name: "carry", sql: "SELECT a.id, b.v FROM t a JOIN t b ON a.id = b.id + 3", applies: anyType, streams: true},
	{
		name: "sort", sql: "SELECT id, v FROM t ORDER BY v DESC, id", applies: isComparable, ordered: true,
		// DuckDB restores a column from its sort key, which turns -0 into 0.
		duckDB: "SELECT id, v FROM t ORDER BY v IS NULL, [v] DESC, id",
	},
	{name: "group", sql: "SELECT min(id) AS id, count(*) AS v FROM t GROUP BY t.v, CASE WHEN t.id > 32 THEN t.id % 2520 END", applies: isComparable, streams: true},
	{name: "keys", sql: "SELECT id, v FROM t GROUP BY id, v", applies: isComparable},
	{name: "distinct keys", sql: "SELECT DISTINCT id, v FROM t", applies: isComparable},
	{name: "common keys", sql: "SELECT id, v FROM t INTERSECT SELECT id, v FROM t WHERE id <> 2", applies: isComparable},
	{name: "subtotal keys", sql: "SELECT id * 2 + grouping(v) AS id, v FROM t GROUP BY t.id, ROLLUP (v)", applies: isComparable},
	{name: "add computed", sql: "SELECT id, v FROM t UNION ALL SELECT -id, CASE WHEN id > 1 THEN v END FROM t WHERE id > 0", applies: anyType},
	{
		name: "join", applies: isComparable, streams: true,
		sql: "SELECT a.id, count(*) AS v FROM t a JOIN t b ON a.v = b.v AND a.id - a.id % 32 = b.id - b.id % 32 GROUP BY a.id",
	},
	// Equal values can differ, as 0 and -0 do, so this selects all that equal the maximum.
	{name: "max", sql: "SELECT id, v FROM t JOIN (SELECT max(v) AS m FROM t) x ON v = m", applies: isComparable, streams: true},
	{name: "max of two", sql: "SELECT 1 AS id, max(v) AS v FROM t WHERE t.id <= 2", applies: isComparable},
	{name: "collect", sql: "SELECT min(id) AS id, array_agg(v ORDER BY id) AS v FROM t GROUP BY t.id - t.id % 32", applies: anyType},
	{name: "choose", sql: "SELECT id, coalesce(CASE WHEN id > 1 THEN v END, v) AS v FROM t", applies: anyType},
	{name: "twice", sql: "SELECT id, w AS v FROM (SELECT id, v, v AS w FROM t UNION ALL SELECT -id, v, v FROM t) WHERE v IS NOT NULL", applies: anyType},
	{name: "default", sql: "SELECT id, coalesce(v, 0) AS v FROM t", applies: only("integer", "float", "decimal")},
	{name: "equal", sql: "SELECT id, v FROM t WHERE v = $constant", applies: hasTextForm},
	// DuckDB compares an enum with a text constant as text, unlike PostgreSQL.
	{name: "less", sql: "SELECT id, v FROM t WHERE v <= $constant", applies: func(t *dataType) bool { return hasTextForm(t) && !t.is("enum") }},
	{name: "print", sql: "SELECT id, v::text AS v FROM t", applies: hasTextForm},
	{name: "count parts", sql: "SELECT 1 AS id, count($part) AS v FROM t", applies: (*dataType).nested},
	{
		name: "unnest", sql: "SELECT id * 100 + n AS id, x AS v FROM t, unnest(t.v) WITH ORDINALITY AS u(x, n)", applies: only("list"),
		// DuckDB's lateral join merges equal lists, such as [0] and [-0].
		duckDB: "SELECT id * 100 + generate_subscripts(v, 1) AS id, unnest(v) AS v FROM t",
	},
	{
		name: "contains", sql: "SELECT id, list_contains(v, v[1]) AS v FROM t",
		applies: func(t *dataType) bool { return t.is("list") && isComparable(t) },
	},
	{
		name: "any", sql: "SELECT id, v FROM t WHERE $element = ANY (v)",
		applies: func(t *dataType) bool { return t.is("list") && hasTextForm(t.part(0)) && !t.has("enum") },
	},
	{name: "add hours", sql: "SELECT id, v + INTERVAL '2 hours' AS v FROM t WHERE id <= 2", applies: only("time", "interval", "timestamptz", "date")},
	{
		name: "zone", sql: "SELECT id, v AT TIME ZONE 'Asia/Tokyo' AS v FROM t WHERE id <= 2",
		applies: func(t *dataType) bool { return t.is("timestamp") && !t.is("timestamp_ns") },
	},
}, allRuleProbes()...)

func (p *probe) appliesTo(c column) bool {
	if c.spelled { // several types would be right, so the result must not have the column's type
		return (p == rankProbe || p == spanProbe) && p.applies(c.typ)
	}
	return p.applies(c.typ)
}

// query replaces $part with an innermost part of v, $constant with an ordinary value, and $element with its first element.
func (p *probe) query(c column) string {
	if strings.Contains(p.sql, "$element") {
		element := literal(c.typ.part(0), c.values[1].Parts[0])
		return strings.ReplaceAll(p.sql, "$element", strings.ReplaceAll(element, "::FLOAT", "::REAL")) // Runink's FLOAT is PostgreSQL's
	}
	return strings.NewReplacer("$part", access(accessors(c.typ, c.values[0])), "$constant", constant(c.typ, c.values[1])).Replace(p.sql)
}

// accessors returns the subscripts and member names that lead to the first scalar in v.
func accessors(t *dataType, v *value) []string {
	switch t.Kind {
	case "list":
		return append([]string{"[1]"}, accessors(t.part(0), v.Parts[0])...)
	case "struct":
		return append([]string{"." + t.Fields[0]}, accessors(t.part(0), v.Parts[0])...)
	case "map":
		entry := t.part(0)
		key := constant(entry.part(0), v.Parts[0].Parts[0])
		return append([]string{"[" + key + "]"}, accessors(entry.part(1), v.Parts[0].Parts[1])...)
	}
	return nil
}

func access(accessors []string) string { return "t.v" + strings.Join(accessors, "") }

// constant avoids the printed form where it can, so that a comparison of texts gives a wrong result.
func constant(t *dataType, v *value) string {
	switch t.Kind {
	case "integer", "float", "decimal", "boolean":
		return v.Text
	case "uuid":
		return duckdb.Quote(strings.ToUpper(v.Text))
	case "time":
		return duckdb.Quote(strings.TrimSuffix(v.Text, ":00"))
	}
	return duckdb.Quote(v.Text)
}

// oracleQuery returns the query for DuckDB. Within nested values, DuckDB compares intervals by their length, but sorts them
// by their fields.
func (p *probe) oracleQuery(c column) string {
	query := cmp.Or(p.duckDB, p.query(c))
	if !c.typ.has("interval") {
		return query
	}
	key := normalized(c.typ, "t.v")
	return strings.NewReplacer("[v] DESC", key+" DESC", "ORDER BY t.v", "ORDER BY "+key, "max(t.v)", "max("+key+")", "max(v)", "arg_max(v, "+key+")").Replace(query)
}

// normalized returns an expression that equals x, and whose intervals have less than 30 days and 24 hours.
func normalized(t *dataType, x string) string {
	switch t.Kind {
	case "interval":
		return "normalized_interval(" + x + ")"
	case "list":
		return "list_transform(" + x + ", lambda e: " + normalized(t.part(0), "e") + ")"
	case "struct":
		var members []string
		for i, name := range t.Fields {
			members = append(members, normalized(t.part(i), x+"["+duckdb.Quote(name)+"]"))
		}
		return "CASE WHEN " + x + " IS NOT NULL THEN row(" + commas(members) + ") END"
	}
	return x
}
