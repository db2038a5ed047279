package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
)

// portPlan returns a plan with one source or sink. A column that ends in ! is marked.
func portPlan(written bool, uri, columns string, options map[string]string) *plan.Plan {
	row := plan.Schema{Name: "row"}
	for _, c := range strings.Fields(columns) {
		f := plan.Field{Name: strings.TrimSuffix(c, "!"), Type: "string"}
		if f.Name != c {
			f.PII = "personal"
		}
		row.Fields = append(row.Fields, f)
	}
	i := strings.LastIndex(uri, "/")
	b := plan.Block{Name: "b", Kind: plan.KindSource, URI: uri[:i], Out: "row", Connector: &plan.ConnectorInfo{Namespace: uri[:i], Name: uri[i+1:], Options: options}}
	if written {
		b.Kind, b.In, b.Out = plan.KindSink, []string{"row"}, ""
	}
	return &plan.Plan{Name: "reader", Blocks: []plan.Block{b}, Schemas: map[string]plan.Schema{"row": row}}
}

type testWrite struct {
	by, mode, columns string
	masked            bool
}

// testHerd ingests writes like the leader does.
type testHerd struct {
	tx      *barn.Tx
	must    func(error)
	name    string
	pending []datasetUse
}

func (h *testHerd) write(uri string, w testWrite) {
	p := portPlan(true, uri, w.columns, map[string]string{"mode": w.mode, "operation": "op"})
	u := datasetUse{Report: Report{Herd: h.name, Reporter: w.by, Written: true, Masked: w.masked}}
	u.describe(p, dataset.PortOf(p, &p.Blocks[0], nil))
	h.must(u.includeEarlierRows(h.tx, h.pending))
	h.pending = append(h.pending, u)
}

func (h *testHerd) store() {
	for _, u := range h.pending {
		h.must(Observe(h.tx, u.Report))
	}
	h.pending = nil
}

// hidden returns the columns of a source that viewers do not get.
func (h *testHerd) hidden(p *plan.Plan) string {
	marks, err := marksOf(h.tx, &model.Spec{Herd: h.name}, p, h.pending)
	h.must(err)
	return strings.Join(p.WithMarks(marks).AddedMarks(p, "row"), " ")
}

// After any three writes, a column is hidden if the table still has values that were written with a mark and no mask.
func TestMarksLastAsLongAsTheirRows(t *testing.T) {
	t.Parallel()
	const table = "postgres://db:5432/d.public.t"
	var writes []testWrite
	for _, by := range []string{"a", "b"} {
		for _, mode := range []string{"append", "replace"} {
			writes = append(writes, testWrite{by, mode, "id mail!", false}, testWrite{by, mode, "id mail!", true}, testWrite{by, mode, "id mail", false}, testWrite{by, mode, "id", false})
		}
	}
	inHandler(t, func(tx *barn.Tx, must func(error)) {
		n := len(writes)
		for i := range n * n * n {
			// The first writer is always a, so the other half of the cases can be ingested in one batch.
			history, batched := []testWrite{writes[i%(n/2)], writes[i/n%n], writes[i/n/n]}, i%n >= n/2
			h, exposed := &testHerd{tx: tx, must: must, name: fmt.Sprint(i)}, false
			for _, w := range history {
				exposed = exposed && w.mode != "replace" || w.columns == "id mail!" && !w.masked
				if h.write(table, w); !batched {
					h.store()
				}
			}
			h.store()
			withdrawn := history[2].mode == "replace" && history[2].columns != "id" && !slices.ContainsFunc(history, func(w testWrite) bool { return w.by != "a" })
			alwaysMasked := !slices.ContainsFunc(history, func(w testWrite) bool { return !w.masked })
			if got := h.hidden(portPlan(false, table, "id mail", nil)); exposed && got != "mail" || !exposed && (withdrawn || alwaysMasked) && got != "" {
				t.Errorf("after %v (one batch: %t), the hidden columns are %q", history, batched, got)
				return
			}
		}
	})
}

func TestMarksApplyToEveryName(t *testing.T) {
	t.Parallel()
	const pg, my = "postgres://db:5432/", "mysql://db:3306/"
	inHandler(t, func(tx *barn.Tx, must func(error)) {
		for server, names := range map[string][]string{
			pg: {"d.public.t", "d.public.T", `d.public."t"`, "d.crm.t", `d."crm".T`, "d.d.CRM.t"},
			my: {"d.t", "D.T"},
		} {
			for i, written := range names {
				h := &testHerd{tx: tx, must: must, name: fmt.Sprint(i)}
				h.write(server+written, testWrite{columns: "id e_mail!"})
				check := func(name, column, query, want string) {
					if got := h.hidden(portPlan(false, server+name, "id "+column, map[string]string{"query": query})); got != want {
						t.Errorf("%s read as %s %s: the hidden columns are %q, want %q", written, name, query, got, want)
					}
				}
				for range 2 { // pending, then stored
					for _, read := range names {
						check(read, "e_mail", "", "e_mail")
						check(read, "EMail", "", "EMail")
						check("d", "m", "SELECT id, e_mail AS m FROM "+read[2:], "m")
						check(read+"2", "e_mail", "", "")
						check("other"+read, "e_mail", "", "")
					}
					h.store()
				}
			}
		}
		h := &testHerd{tx: tx, must: must, name: "copies"}
		h.write(pg+"d.raw.t", testWrite{columns: "mail!"})
		h.write(pg+"d.public.t", testWrite{columns: "mail!", masked: true})
		h.write(pg+"d.public.late", testWrite{columns: "mail"})
		h.write(pg+"d.public.late", testWrite{columns: "mail!", masked: true})
		h.store()
		for name, want := range map[string]string{"d.public.t": "", "d.mart.t": "", "d.public.late": "mail"} {
			if got := h.hidden(portPlan(false, pg+name, "mail", nil)); got != want {
				t.Errorf("%s: the hidden columns are %q, want %q", name, got, want)
			}
		}
	})
}

func TestMarksWithoutAHeader(t *testing.T) {
	t.Parallel()
	inHandler(t, func(tx *barn.Tx, must func(error)) {
		h := &testHerd{tx: tx, must: must, name: "h"}
		h.write("s3://lake/a.csv", testWrite{columns: "id mail! n"})
		for range 2 { // pending, then stored
			for columns, want := range map[string]string{"c1 c2 c3": "c2", "id contact n": "contact", "id mail": "mail", "c1 c2": "c1 c2"} {
				p := portPlan(false, "s3://lake/*.csv", columns, nil)
				p.Blocks[0].ReadOptions = &plan.ReadOptions{NoHeader: true}
				if got := h.hidden(p); got != want {
					t.Errorf("read as %s: the hidden columns are %q, want %q", columns, got, want)
				}
			}
			h.store()
		}
	})
}

// The column in a sink's operation= is not written, so the next writer does not remove it.
func TestOperationIsNotAColumn(t *testing.T) {
	t.Parallel()
	inHandler(t, func(tx *barn.Tx, must func(error)) {
		for _, uri := range []string{"postgres://db:5432/d.public.t", "mysql://db:3306/d.t", "s3://lake/t"} {
			h := &testHerd{tx: tx, must: must, name: "h"}
			h.write(uri, testWrite{mode: "upsert", columns: "id op note"})
			h.store()
			for columns, breaks := range map[string]bool{"id note": false, "id op note": false, "id": true} {
				impacts, err := impactsOf(tx, dataset.CheckRequest("h", portPlan(true, uri, columns, nil), nil))
				must(err)
				if got := dataset.Warnings(impacts); len(got) > 0 != breaks {
					t.Errorf("%s to %s: got the warnings %q", columns, uri, got)
				}
			}
		}
	})
}

func TestSourcesAreComparedWithTheirOwnTable(t *testing.T) {
	t.Parallel()
	const database = "postgres://db:5432/d"
	inHandler(t, func(tx *barn.Tx, must func(error)) {
		h := &testHerd{tx: tx, must: must, name: "h"}
		h.write(database+".public.t", testWrite{columns: "id"})
		h.pending[0].User.URI = database
		must(h.pending[0].store(tx))
		changes := portPlan(false, database+".public.t", "id op more", map[string]string{"added_columns": "more"})
		changes.Blocks[0].Flow = &plan.Flow{Changes: &plan.Changes{Operation: "op"}}
		must(pipelines.Put(tx, pipelineKey("h", "reader"), pipeline{Read: map[string]string{changes.Blocks[0].URI: database + ".public.t"}}))
		for name, p := range map[string]*plan.Plan{
			"changes":        changes,
			"query":          portPlan(false, database, "x", map[string]string{"query": "SELECT x FROM u"}),
			"another table":  portPlan(false, database+".public.u", "x", nil),
			"missing column": portPlan(false, database+".public.t", "id op", nil),
		} {
			impacts, err := impactsOf(tx, dataset.CheckRequest("h", p, nil))
			must(err)
			if got := dataset.Warnings(impacts); len(got) > 0 != (name == "missing column") {
				t.Errorf("%s: got the warnings %q", name, got)
			}
		}
	})
}

func TestUnresolvedColumns(t *testing.T) {
	t.Parallel()
	const database = "postgres://db:5432/d"
	traced := map[string]string{"runink.usage": `{"traced": true}`}
	inHandler(t, func(tx *barn.Tx, must func(error)) {
		h := &testHerd{tx: tx, must: must, name: "h"}
		h.write(database+".public.people", testWrite{columns: "id mail!"})
		h.write(database+"2.public.copy", testWrite{columns: "id mail!", masked: true})
		h.store()
		for name, test := range map[string]struct {
			uri     string
			options map[string]string
			want    string
		}{
			"a possible view":          {database + ".public.contacts", nil, "id address"},
			"a query of one":           {database, map[string]string{"query": "SELECT * FROM contacts"}, "id address"},
			"a traced source":          {database + ".public.contacts", traced, ""},
			"the only marked table":    {database + ".public.people", nil, ""},
			"a database without marks": {database + "2.public.contacts", nil, ""},
			"added columns":            {database + ".public.people", map[string]string{"added_columns": "address"}, "address"},
		} {
			p := portPlan(false, test.uri, "id address", test.options)
			marks, err := new(Server).UnresolvedMarks(tx, &model.Spec{Herd: "h"}, p)
			must(err)
			if got := strings.Join(p.WithMarks(marks).AddedMarks(p, "row"), " "); got != test.want {
				t.Errorf("%s: the unresolved columns are %q, want %q", name, got, test.want)
			}
		}
	})
}
