package incremental

import (
	"fmt"
	"slices"
	"strings"
)

// query is some columns of a relation, and the sink that receives them.
type query struct {
	name     string
	root     *relation
	columns  []string
	key      []string // nil for a sink that stores the changes themselves
	unique   string   // the kind of the key's constraint
	shared   bool     // the changes go to sharedSink
	isCopy   bool     // the sink applies the source's own changes
	isNarrow bool     // the sink's integers are smallint
}

func (g *generator) query(shared bool) query {
	q := query{name: g.name("q"), root: g.relation(pick(g, 1, 1, 2, 2, 3)), unique: g.expand("UNIQUE{| NULLS NOT DISTINCT}")}
	if !shared && q.root.key == nil && !g.oneIn(4) { // Most of the few other sinks should upsert.
		return g.query(shared)
	}
	if g.oneIn(10) {
		q.root = g.statistics(q.root.inputs[0])
	}
	if q.shared = shared; !shared {
		q.key = q.root.key
	}
	q.columns = slices.Compact(slices.Sorted(slices.Values(append(g.columns(pick(g, 1, 3, 6)), q.key...))))
	return q
}

// clockQuery copies the number of the latest transaction.
func clockQuery() query {
	root := &relation{name: "ticks", sql: "SELECT id AS a, n AS b FROM $1", inputs: []*relation{{name: "clock"}}}
	return query{name: "progress", root: root, columns: []string{"a", "b"}, key: []string{"a"}, unique: "UNIQUE"}
}

// sharedSink stores the changes of many queries, because a sink costs far more than a query. Column q names the query.
const sharedSink = "shared"

// sinks returns one query for each sink.
func (t trial) sinks() []query {
	sinks := []query{clockQuery()}
	union := &relation{name: "all_shared"}
	var branches []string
	for _, q := range t.queries {
		if !q.shared {
			sinks = append(sinks, q)
			continue
		}
		union.inputs = append(union.inputs, q.result())
		branches = append(branches, fmt.Sprintf("SELECT %s, '%s' AS q FROM $%d", selectList(func(column string) string {
			if slices.Contains(q.columns, column) {
				return column
			}
			return "NULL::" + sinkTypes[column]
		}), q.name, len(union.inputs)))
	}
	if union.sql = strings.Join(branches, "\n  UNION ALL "); union.sql == "" {
		return sinks
	}
	return append(sinks, query{name: sharedSink, root: union, columns: append(columnNames(), "q")})
}

func (q query) result() *relation {
	r := &relation{name: q.name + "_result", sql: "SELECT " + list(q.columns) + " FROM $1 x", inputs: []*relation{q.root}, separate: true}
	if q.isCopy {
		r.step = `"select", fields=[` + list(q.columns) + ", op]"
	}
	return r
}

var sinkTypes = map[string]string{"id": "bigint", "a": "bigint", "b": "bigint", "d": "numeric(38,2)", "f": "float8", "s": "text", "t": "timestamptz", "q": "text"}

func (q query) typedColumns(separator string) string {
	var items []string
	for _, column := range q.columns {
		items = append(items, column+separator+sinkTypes[column])
	}
	return list(items)
}

func (q query) createSink() string {
	last := "op text"
	if q.key != nil {
		last = q.unique + " (" + list(q.key) + ")"
	}
	columns := q.typedColumns(" ")
	if q.isNarrow {
		columns = strings.ReplaceAll(columns, "bigint", "smallint")
	}
	return fmt.Sprintf("CREATE TABLE sinks.%s (%s, %s); ALTER TABLE sinks.%[1]s REPLICA IDENTITY FULL", q.name, columns, last)
}

// text returns the relation's SQL, with each input replaced by what refer returns for it.
func (r *relation) text(refer func(*relation) string) string {
	sql := r.sql
	for i, in := range slices.Backward(r.inputs) { // $10 must be replaced before $1.
		sql = strings.ReplaceAll(sql, fmt.Sprint("$", i+1), refer(in))
	}
	return sql
}

// reference returns the query for PostgreSQL. Materializing keeps nested correlated subqueries from taking cubic time.
func (q query) reference() string {
	var with []string
	var refer func(*relation) string
	refer = func(r *relation) string {
		if definition := r.name + " AS MATERIALIZED (" + r.text(refer) + ")"; r.sql != "" && !slices.Contains(with, definition) {
			with = append(with, definition)
		}
		return r.name
	}
	refer(q.root)
	return fmt.Sprintf("WITH %s\nSELECT %s FROM %s", strings.Join(with, ",\n  "), q.typedColumns("::"), q.root.name)
}

type pipelineWriter struct {
	strings.Builder
	written map[string]bool
}

// pipeline returns the trial's pipeline, which finds its database through the PG environment variables.
func (t trial) pipeline() string {
	w := &pipelineWriter{written: map[string]bool{}}
	w.WriteString("@checkpoint(every=10ms)\nScenario: Random queries\n\n")
	for _, q := range t.sinks() {
		w.block(q.result())
		mode := ""
		if q.key != nil {
			mode = ", mode=upsert, key=[" + list(q.key) + "]"
		}
		if q.isCopy {
			mode += ", operation=op"
		}
		fmt.Fprintf(w, "@sink(%q, table=\"sinks.%s\", name=%[2]s, from=%[2]s_result%s)\n\n", databaseURI, q.name, mode)
	}
	fmt.Fprintf(w, "@dlq(\"file://%s\")\n", deadLetterFile)
	return w.String()
}

func (w *pipelineWriter) refer(r *relation) string {
	if r.sql == "" || r.separate {
		return w.block(r)
	}
	return "(" + r.text(w.refer) + ")"
}

// block writes a relation as a block, after the blocks that it reads, and returns its name.
func (w *pipelineWriter) block(r *relation) string {
	if w.written[r.name] {
		return r.name
	}
	w.written[r.name] = true
	parallel := ""
	if r.parallel > 0 {
		parallel = fmt.Sprintf(" @parallel(%d)", r.parallel)
	}
	switch {
	case r.sql == "":
		fmt.Fprintf(w, "@source(%q, table=%s, name=%[2]s, follow=true)\n\n", databaseURI, r.name)
	case r.step != "":
		fmt.Fprintf(w, "@step(%s, name=%s, from=%s)%s\n\n", r.step, r.name, w.block(r.inputs[0]), parallel)
	default:
		fmt.Fprintf(w, "@step(\"sql\", name=%s)%s\nWhen the query runs\n  \"\"\"\n  %s\n  \"\"\"\n\n", r.name, parallel, r.text(w.refer))
	}
	return r.name
}
