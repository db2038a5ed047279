package table

import "github.com/runink/runink/internal/plan"

// Description is what `runink plan` compares of a table.
type Description struct {
	// Types holds the name of the type of each column, and Marks the kind of personal data in each marked one.
	Types, Marks map[string]string
	Layout       string // as from Layout.String
}

// Describe describes a table. layout may be nil.
func Describe(s Schema, layout *Layout) Description {
	d := Description{Types: make(map[string]string, len(s.Fields)), Marks: map[string]string{}, Layout: layout.String()}
	for _, f := range s.Fields {
		if d.Types[f.Name] = s.TypeOf(&f); f.PII != "" {
			d.Marks[f.Name] = f.PII
		}
	}
	return d
}

// DescribeSink describes what a sink writes.
func DescribeSink(p *plan.Plan, sink *plan.Block) Description {
	return Describe(SchemaOf(p, sink, p.MaskedColumns(sink, false)), LayoutOf(p, sink))
}
