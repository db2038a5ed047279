package planner

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// pruneMembers finds the members that steps read from the nested columns of a columnar source.
func pruneMembers(s *Slice, files Files) {
	for _, b := range s.Blocks {
		if b.Kind != plan.KindSource || !files.CanSkipRowGroups(b.Block) {
			continue
		}
		b.Members = map[int][][]string{}
		for i, f := range b.Fields {
			if !b.Use[i] || f.Type != "json" {
				continue
			}
			m := memberUses{budget: maxTracedColumns}
			m.ofOutput(b, i, nil)
			if !slices.ContainsFunc(m.paths, func(path []string) bool { return len(path) == 0 }) {
				b.Members[i], b.Notes = m.paths, append(b.Notes, "decodes only the used members of "+f.Name)
			}
		}
	}
}

// maxTracedColumns bounds the search, because the number of paths through a plan can be exponential.
const maxTracedColumns = 1000

// memberUses collects paths in the form of format.Column.Members.
type memberUses struct {
	paths  [][]string
	budget int
}

func (m *memberUses) add(prefix []string, path ...string) {
	m.paths = append(m.paths, slices.Concat(prefix, path))
}

// ofOutput adds the uses of an output column of b, which holds the member at prefix.
func (m *memberUses) ofOutput(b *Block, column int, prefix []string) {
	if m.budget--; m.budget < 0 || suppliesOriginals(b) || requiredColumns(b)[column] {
		m.add(prefix)
		return
	}
	m.add(prefix, "")
	for _, e := range b.Outputs {
		if e.Port != "" || e.Send == nil {
			continue
		}
		if e.Condition != nil {
			m.ofExpr(e.Condition, b.Fields[column].Name, prefix)
		}
		switch sent := slices.Index(e.Send.From, column); {
		case sent < 0 || !e.Use[sent]:
		case e.Read == nil:
			m.add(prefix)
		default:
			m.ofInput(e, slices.Index(e.Read.From, sent), prefix)
		}
	}
}

// ofInput adds the uses of an input column of e.Dst.
func (m *memberUses) ofInput(e *Edge, column int, prefix []string) {
	op, ok := e.Dst.Op.(operator.Tracer)
	forwardsInput := slices.ContainsFunc(e.Dst.Outputs, func(out *Edge) bool { return out.Port != "" && !out.CarriesDeadLetters() })
	if !ok || forwardsInput || e.Dst.Annotates != nil {
		m.add(prefix)
		return
	}
	t := op.Trace(e.Input, column)
	if t.Whole {
		m.add(prefix)
	}
	for _, n := range t.Exprs {
		m.ofExpr(n, e.Read.To[column].Name, prefix)
	}
	for _, c := range t.Outputs {
		m.ofOutput(e.Dst, c.Column, slices.Concat(prefix, c.Path))
	}
}

func (m *memberUses) ofExpr(n *expr.Node, name string, prefix []string) {
	value, suffix := n, []string(nil)
	switch {
	case n.Op == expr.OpIsNull:
		value, suffix = n.Args[0], []string{""}
	case n.IsCount():
		value, suffix = n.Args[0], []string{"0", ""}
	}
	if field, path := value.Selection(); field != nil {
		if field.Name == name {
			m.add(prefix, slices.Concat(path, suffix)...)
		}
		return
	}
	for _, a := range n.Args {
		m.ofExpr(a, name, prefix)
	}
}
