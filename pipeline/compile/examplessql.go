package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
)

// exampleTable is a table that a query reads.
type exampleTable struct {
	name   string
	uri    string // set for read(…)
	schema *graph.Schema
	blocks []string // A query may open a file several times.
}

// tablesOfQuery returns the tables that the parts of a query read.
func (s *scenario) tablesOfQuery(query *graph.Block) (tables []*exampleTable) {
	isPart := func(b *graph.Block) bool { return b.Kind == plan.KindStep && plan.OwnerOf(b.Name) == query.Name }
	for _, part := range s.Blocks {
		for _, in := range part.Upstream() {
			if !isPart(part) || isPart(in.Block) {
				continue
			}
			t := &exampleTable{name: plan.OwnerOf(in.Block.Name), schema: in.Schema}
			if in.Block.Query == query {
				t.name, t.uri = nameOfURI(in.Block.URI, plan.KindSource), in.Block.URI
			}
			if i := slices.IndexFunc(tables, func(o *exampleTable) bool { return o.name == t.name && o.uri == t.uri }); i >= 0 {
				t = tables[i]
			} else {
				tables = append(tables, t)
			}
			t.blocks = graph.AppendUnique(t.blocks, in.Block.Name)
		}
	}
	return tables
}

// findExampleTable resolves an input column of a query, written as COLUMN or TABLE.COLUMN. The table is nil after an error.
func (s *scenario) findExampleTable(query *graph.Block, written string, at plan.Pos) (table *exampleTable, column string) {
	var all, matches []string
	for _, t := range s.tablesOfQuery(query) {
		for _, name := range t.schema.Names() {
			qualified := t.name + "." + name
			all = append(all, qualified)
			if written == name || written == qualified {
				table, column = t, name
				matches = append(matches, qualified)
			}
		}
	}
	switch len(matches) {
	case 1:
		return table, column
	case 0:
		s.Diags.Add(lang.CodeExamples, at, max(len(written), 1), "no table of step %s has the column %q", query.Name, written).
			WithHint("%s", lang.SuggestName(written, "the columns are %s", func() []string { return all }))
	default:
		s.Diags.Add(lang.CodeExamples, at, len(written), "several tables of step %s have the column %q", query.Name, written).
			WithHint("write %s", strings.Join(matches, " or "))
	}
	return nil, written
}

func (t *exampleTable) setCell(ex *local.Example, column string, value *string) {
	mapsx.Init(&ex.Tables)
	for _, block := range t.blocks {
		mapsx.Inner(ex.Tables, block)[column] = value
	}
}
