package plan

import (
	"slices"
	"strings"
)

// UnknownPII is the mark of a doubtful column in viewers' copies, and in what annotations read. See Doubtful.
const UnknownPII = "of unknown origin"

func marked(f Field) bool { return f.PII != "" }

// HasPII reports whether any schema of the plan has a pii column.
func (p *Plan) HasPII() bool {
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, marked) {
			return true
		}
	}
	return false
}

// Counts reports whether a column of the step's output is a number of rows or values, which is not personal.
func (s *Step) Counts(field string) bool {
	return s.Kind == StepAggregate && slices.ContainsFunc(s.Exprs, func(e Named) bool { return e.Name == field && strings.HasPrefix(e.Expr, "count") })
}

// Doubtful returns the columns of all blocks that have no pii mark and may hold personal data: those of unknown origin that
// leave a Go step which reads personal data, and those that are made of them. A value is true for the first kind.
//
// They count as pii for viewers only. Sinks write them as they are, because a guess must not change a result.
func (p *Plan) Doubtful() map[ColumnRef]bool {
	if !p.HasPII() {
		return nil
	}
	origins := map[ColumnRef]ColumnLineage{}
	for _, c := range p.Columns {
		origins[ColumnRef{c.Block, c.Field}] = c
	}
	into := map[string][]Edge{}
	for _, e := range p.Edges {
		if e.Port == "" {
			into[e.To] = append(into[e.To], e)
		}
	}
	doubtful, personal := map[ColumnRef]bool{}, map[ColumnRef]bool{}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		comesIn := func(name string) bool {
			return slices.ContainsFunc(into[b.Name], func(e Edge) bool { return personal[ColumnRef{e.From, name}] })
		}
		readsPersonal := b.Step != nil && b.Step.Func != "" && slices.ContainsFunc(b.In, func(in string) bool {
			return slices.ContainsFunc(p.Schemas[in].Fields, func(f Field) bool { return marked(f) || comesIn(f.Name) })
		})
		schema, _ := p.SchemaOf(b)
		for _, f := range schema.Fields {
			ref := ColumnRef{b.Name, f.Name}
			switch origin, ok := origins[ref]; {
			case marked(f):
				personal[ref] = true
			case origin.NotPII, b.Step != nil && b.Step.Counts(f.Name):
			case origin.Unknown && readsPersonal:
				personal[ref], doubtful[ref] = true, true
			case !ok || origin.Unknown || b.Asks(): // the output contract says whether a model's answer is personal
				if comesIn(f.Name) {
					personal[ref], doubtful[ref] = true, false
				}
			case slices.ContainsFunc(origin.From, func(from ColumnRef) bool { return personal[from] }):
				personal[ref], doubtful[ref] = true, false
			}
		}
	}
	return doubtful
}

// ForViewers returns the fields of a block's rows with a pii mark on each that a viewer must not see. masked says that the
// marked columns hold masks already.
func (p *Plan) ForViewers(b *Block, masked bool) []Field {
	schema, _ := p.SchemaOf(b)
	fields, doubtful := slices.Clone(schema.Fields), p.Doubtful()
	for i := range fields {
		if _, ok := doubtful[ColumnRef{b.Name, fields[i].Name}]; ok {
			fields[i].PII = UnknownPII
		} else if masked {
			fields[i].PII = ""
		}
	}
	return fields
}
