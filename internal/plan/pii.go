package plan

import (
	"fmt"
	"slices"
	"strings"
)

// UnknownPII is the PII mark of a column that may contain personal data (see Plan.SuspectedPII). Such a column gets
// the mark in two places: in the copies of outputs that are served to viewers, and in the columns that a step reads
// to write annotations.
const UnknownPII = "of unknown origin"

func isPII(f Field) bool { return f.PII != "" }

// HasPII reports whether any schema in the plan has a PII column.
func (p *Plan) HasPII() bool {
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, isPII) {
			return true
		}
	}
	return false
}

// IsCount reports whether the given output column is a count of rows or values. A count is never personal data.
func (s *Step) IsCount(field string) bool {
	return s.Kind == StepAggregate && slices.ContainsFunc(s.Exprs, func(e Named) bool { return e.Name == field && strings.HasPrefix(e.Expr, "count") })
}

// SuspectedPII returns the columns, across all blocks, that have no PII mark but may contain personal data. There
// are two kinds:
//   - A Go step reads personal data and produces a column of unknown origin. The map value is true.
//   - A column is derived from a suspected column. The map value is false.
//
// These columns are treated as PII only when they are shown to viewers. Sinks write them unmasked, because the
// suspicion is only a heuristic and must not change a pipeline's output.
func (p *Plan) SuspectedPII() map[ColumnRef]bool {
	if !p.HasPII() {
		return nil
	}
	origins := map[ColumnRef]ColumnLineage{}
	for _, c := range p.Columns {
		origins[ColumnRef{c.Block, c.Field}] = c
	}
	inputEdges := map[string][]Edge{}
	for _, e := range p.Edges {
		if e.Port == "" {
			inputEdges[e.To] = append(inputEdges[e.To], e)
		}
	}
	suspected, personal := map[ColumnRef]bool{}, map[ColumnRef]bool{}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		personalInput := func(name string) bool {
			return slices.ContainsFunc(inputEdges[b.Name], func(e Edge) bool { return personal[ColumnRef{e.From, name}] })
		}
		readsPersonal := b.Step != nil && b.Step.Func != "" && slices.ContainsFunc(b.In, func(in string) bool {
			return slices.ContainsFunc(p.Schemas[in].Fields, func(f Field) bool { return isPII(f) || personalInput(f.Name) })
		})
		schema, _ := p.SchemaOf(b)
		for _, f := range schema.Fields {
			ref := ColumnRef{b.Name, f.Name}
			switch origin, ok := origins[ref]; {
			case isPII(f):
				personal[ref] = true
			case origin.NotPII, b.Step != nil && b.Step.IsCount(f.Name):
			case origin.Unknown && readsPersonal:
				personal[ref], suspected[ref] = true, true
			case !ok || origin.Unknown || b.UsesLLM(): // for a model's answer, the output contract decides what is personal data
				if personalInput(f.Name) {
					personal[ref], suspected[ref] = true, false
				}
			case slices.ContainsFunc(origin.From, func(from ColumnRef) bool { return personal[from] }):
				personal[ref], suspected[ref] = true, false
			}
		}
	}
	return suspected
}

// MaskedColumns returns the columns that a block masks when it writes them. herdMasks is true if the run's herd masks all sinks.
func (p *Plan) MaskedColumns(b *Block, herdMasks bool) (names []string) {
	schema, _ := p.SchemaOf(b)
	for _, f := range schema.Fields {
		if isPII(f) && b.Kind == KindSink && (b.Mask || herdMasks) {
			names = append(names, f.Name)
		}
	}
	return names
}

// FieldsForViewers returns the fields of a block's rows, with a PII mark on every field that a viewer must not see.
// masked lists the columns that a sink has already masked.
func (p *Plan) FieldsForViewers(b *Block, masked []string) []Field {
	schema, _ := p.SchemaOf(b)
	fields, suspected := slices.Clone(schema.Fields), p.SuspectedPII()
	for i := range fields {
		if _, ok := suspected[ColumnRef{b.Name, fields[i].Name}]; ok {
			fields[i].PII = UnknownPII
		} else if slices.Contains(masked, fields[i].Name) {
			fields[i].PII = ""
		}
	}
	return fields
}

// MaskHint is the hint to show with an error from CheckMask.
const MaskHint = "before the sink, cast the column to string or drop it with select"

// CheckMask returns an error if a sink cannot mask one of the PII columns. Masking replaces a string with its masked
// form, and a value of any other type with null.
func CheckMask(fields []Field) error {
	for _, f := range fields {
		if f.PII != "" && f.Type != "string" && !f.Nullable {
			return fmt.Errorf("cannot mask pii column %q: its type %s is neither string nor nullable", f.Name, f.Type)
		}
	}
	return nil
}

// WritesPII reports whether b is a sink with a PII column.
func (p *Plan) WritesPII(b *Block) bool {
	s, _ := p.SchemaOf(b)
	return b.Kind == KindSink && slices.ContainsFunc(s.Fields, isPII)
}

// HasTokens reports whether the schema has a PII column that uses the tokenize mask.
func (s Schema) HasTokens() bool {
	return slices.ContainsFunc(s.Fields, func(f Field) bool { return f.PII != "" && f.Mask == "tokenize" })
}

// TypeHasNames reports whether the text of a type has members of a struct or labels of an enum. They may have been inferred from
// values, so viewers do not get such a type of a PII column.
func TypeHasNames(text string) bool {
	return strings.Contains(text, Struct) || strings.Contains(text, enum)
}
