package plan

import (
	"cmp"
	"maps"
	"slices"
)

// Marks holds, by block, the PII columns of the dataset that a source reads or a sink writes. Only their Name, PII and Mask count.
type Marks map[string][]Field

// ProgramReadsMarks is the comment in the SBOM of a bundle whose own program always obeys the marks in plan.json.
// The program in a stored bundle without it may use the plan that it embeds.
const ProgramReadsMarks = "The program reads plan.json from its bundle."

// WithMarks returns a plan in which the marked columns, and all columns that derive from them, are PII. It differs
// from p only in Schemas and Version. If p lacks none of the marks, it returns p.
//
// Like a mark in a contract, a mark applies to all blocks that share the schema.
func (p *Plan) WithMarks(marks Marks) *Plan {
	if len(marks) == 0 {
		return p
	}
	m := &marker{Plan: new(*p), added: map[schemaColumn]Field{}}
	m.Schemas = maps.Clone(p.Schemas)
	for _, b := range p.Blocks {
		schema := b.Out
		if b.Kind == KindSink && len(b.In) > 0 {
			schema = b.In[0]
		}
		for _, mark := range marks[b.Name] {
			for _, f := range p.Schemas[schema].Fields {
				if FoldName(f.Name) == FoldName(mark.Name) {
					m.add(schemaColumn{schema, f.Name}, mark)
				}
			}
		}
	}
	if len(m.added) == 0 {
		return p
	}
	m.propagate()
	m.Version = max(p.Version, 2) // The programs in a bundle of version 1 know no masks.
	return m.Plan
}

type schemaColumn struct{ schema, name string }

// marker adds marks to a copy of a plan.
type marker struct {
	*Plan
	added   map[schemaColumn]Field
	pending []schemaColumn
}

func (m *marker) add(c schemaColumn, mark Field) {
	s := m.Schemas[c.schema]
	i := FieldIndex(s.Fields, c.name)
	if i < 0 || isPII(s.Fields[i]) {
		return
	}
	s.Fields = slices.Clone(s.Fields)
	s.Fields[i].PII, s.Fields[i].Mask = mark.PII, cmp.Or(s.Fields[i].Mask, mark.Mask)
	m.Schemas[c.schema] = s
	m.added[c] = s.Fields[i]
	m.pending = append(m.pending, c)
}

func (m *marker) propagate() {
	copies, derived := m.schemaCopies(), m.derivedColumns()
	for ; len(m.pending) > 0; m.pending = m.pending[1:] {
		c := m.pending[0]
		for _, schema := range copies[c.schema] {
			m.add(schemaColumn{schema, c.name}, m.added[c])
		}
		for _, to := range derived[c] {
			m.add(to, m.added[c])
		}
	}
}

// schemaCopies returns, for each schema, the schemas that describe the same rows elsewhere in the plan.
func (p *Plan) schemaCopies() map[string][]string {
	copies := map[string][]string{}
	for _, e := range p.Edges {
		if from, to := p.Find(e.From), p.Find(e.To); e.Port == "" && e.Input < len(to.In) {
			copies[from.Out] = append(copies[from.Out], e.Schema, to.In[e.Input])
		}
	}
	for _, b := range p.Blocks {
		copies[b.Out] = append(copies[b.Out], b.Contract)
		if b.Annotates != nil && len(b.In) > 0 {
			copies[b.In[0]] = append(copies[b.In[0]], b.Annotates.Reads)
		}
	}
	return copies
}

// derivedColumns returns, for each column, the output columns of steps that inherit its mark.
func (p *Plan) derivedColumns() map[schemaColumn][]schemaColumn {
	derived, joins := map[schemaColumn][]schemaColumn{}, p.joinEqualities()
	for _, c := range p.Columns {
		b := p.Find(c.Block)
		if b == nil || b.Step == nil || b.Step.IsCount(c.Field) {
			continue
		}
		inherit := func(from schemaColumn) { derived[from] = append(derived[from], schemaColumn{b.Out, c.Field}) }
		if c.Unknown || b.UsesLLM() { // as in SuspectedPII
			for _, in := range b.In {
				inherit(schemaColumn{in, c.Field})
			}
			continue
		}
		origins := c.From
		if join, ok := joins[b.Name]; ok {
			origins = slices.Concat(origins, join.KeysRevealedBy(origins))
		}
		for _, ref := range origins {
			if from := p.Find(ref.Block); from != nil {
				inherit(schemaColumn{from.Out, ref.Field})
			}
		}
	}
	return derived
}

// AddedMarks returns the columns of a schema that are PII in p, a result of built.WithMarks, but not in built.
func (p *Plan) AddedMarks(built *Plan, schema string) (columns []string) {
	for i, f := range p.Schemas[schema].Fields {
		if isPII(f) && !isPII(built.Schemas[schema].Fields[i]) {
			columns = append(columns, f.Name)
		}
	}
	return columns
}

// MarkSources returns, for each column of a sink, the columns of sources whose marks would hide it from viewers. It follows the
// rules of WithMarks and SuspectedPII backwards.
func (p *Plan) MarkSources(sink *Block) map[string][]ColumnRef {
	inherits := p.markParents()
	sourcesOf := map[string][]string{} // by schema
	for _, b := range p.Blocks {
		if b.Kind == KindSource {
			sourcesOf[b.Out] = append(sourcesOf[b.Out], b.Name)
		}
	}
	sources := map[string][]ColumnRef{}
	for _, f := range p.Schemas[sink.In[0]].Fields {
		isVisited := map[schemaColumn]bool{}
		for queue := []schemaColumn{{sink.In[0], f.Name}}; len(queue) > 0; queue = queue[1:] {
			if c := queue[0]; !isVisited[c] {
				isVisited[c], queue = true, append(queue, inherits[c]...)
				for _, block := range sourcesOf[c.schema] {
					sources[f.Name] = append(sources[f.Name], ColumnRef{block, c.name})
				}
			}
		}
	}
	return sources
}

// markParents returns, for each column, those from which it inherits a mark or a suspicion directly.
func (p *Plan) markParents() map[schemaColumn][]schemaColumn {
	parents := map[schemaColumn][]schemaColumn{}
	inherit := func(to schemaColumn, from ...schemaColumn) { parents[to] = append(parents[to], from...) }
	for schema, copies := range p.schemaCopies() {
		for _, to := range slices.Compact(copies) {
			for _, f := range p.Schemas[schema].Fields {
				inherit(schemaColumn{to, f.Name}, schemaColumn{schema, f.Name})
			}
		}
	}
	for from, derived := range p.derivedColumns() {
		for _, to := range derived {
			inherit(to, from)
		}
	}
	for _, c := range p.Columns {
		if !c.Unknown || c.NotPII {
			continue
		}
		if b := p.Find(c.Block); b != nil && b.Step != nil && b.Step.Func != "" {
			for _, in := range b.In {
				for _, f := range p.Schemas[in].Fields {
					inherit(schemaColumn{b.Out, c.Field}, schemaColumn{in, f.Name})
				}
			}
		}
	}
	return parents
}
