package incremental

import (
	"fmt"
	"slices"
	"strings"
)

// query is some columns of a relation, and the sink that receives them.
type query struct {
	name    string
	root    *relation
	columns []string
	key     []string // nil for a sink that stores the changes themselves
	unique  string   // the kind of the key's constraint
}

func (g *generator) query() query {
	q := query{name: g.name("q"), root: g.relation(pick(g, 1, 1, 2, 2, 3)), unique: g.expand("UNIQUE{| NULLS NOT DISTINCT}")}
	if g.oneIn(10) {
		q.root = g.statistics(q.root.inputs[0])
	}
	if !g.oneIn(5) {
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

func (t trial) sinks() []query { return append([]query{clockQuery()}, t.queries...) }

var sinkTypes = map[string]string{"a": "bigint", "b": "bigint", "d": "numeric(38,2)", "f": "float8", "s": "text", "t": "timestamptz"}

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
	return fmt.Sprintf("CREATE TABLE sinks.%s (%s, %s); ALTER TABLE sinks.%[1]s REPLICA IDENTITY FULL", q.name, q.typedColumns(" "), last)
}

// text returns the relation's SQL, with each input replaced by what refer returns for it.
func (r *relation) text(refer func(*relation) string) string {
	sql := r.sql
	for i, in := range r.inputs {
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
		w.block(&relation{name: q.name + "_result", sql: "SELECT " + list(q.columns) + " FROM $1 x", inputs: []*relation{q.root}})
		mode := ""
		if q.key != nil {
			mode = ", mode=upsert, key=[" + list(q.key) + "]"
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
