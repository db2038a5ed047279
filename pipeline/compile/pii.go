package compile

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// A column that is derived from a PII column is also PII. The marks that this file adds do not change a schema's
// digest, so they never affect whether two streams are compatible.

// inheritPII copies the PII mark of the first marked field in origins to f, unless f is already marked.
func inheritPII(f *plan.Field, origins []*plan.Field) {
	for _, o := range origins {
		if f.PII == "" && o != nil && o.PII != "" {
			f.PII, f.Mask = o.PII, cmp.Or(f.Mask, o.Mask)
		}
	}
}

func isPII(f plan.Field) bool { return f.PII != "" }

// inputFieldsNamed returns the field with the given name from each stream that a block reads.
func inputFieldsNamed(b *graph.Block, name string) []*plan.Field {
	var out []*plan.Field
	for _, st := range b.Upstream() {
		out = append(out, st.Schema.Field(name))
	}
	return out
}

// withInheritedPII returns a schema in which each field inherits the PII mark of its origins, as returned by
// originsOf. Several blocks may share a schema, so if any mark changes, the result is a copy with the given name.
func withInheritedPII(sc *graph.Schema, name string, originsOf func(field string) []*plan.Field) *graph.Schema {
	copied := *sc
	copied.Name, copied.Fields = name, slices.Clone(sc.Fields)
	changed := false
	for i := range copied.Fields {
		f := &copied.Fields[i]
		inheritPII(f, originsOf(f.Name))
		changed = changed || f.PII != sc.Fields[i].PII
	}
	if !changed {
		return sc
	}
	return &copied
}

// propagatePII marks the output columns of a step that are derived from PII columns.
func (s *scenario) propagatePII(b *graph.Block) {
	if b.OutSchema == nil || b.Step == nil || !slices.ContainsFunc(b.Upstream(), func(st *graph.Stream) bool { return slices.ContainsFunc(st.Schema.Fields, isPII) }) {
		return
	}
	if b.BuildsRowsInGo() && !s.Diags.HasErrors() && !s.loader.StepsHaveErrors() {
		s.loader.TraceLineage(b)
	}
	name := b.OutSchema.Name
	if name != b.Name {
		name += "@" + b.Name
	}
	equalities := s.equalitiesOf(b)
	b.OutSchema = withInheritedPII(b.OutSchema, name, func(field string) []*plan.Field {
		refs, known := b.FromFields[field]
		switch {
		case !known:
			return inputFieldsNamed(b, field)
		case b.IsLLM() && b.InSchema.Field(field) == nil: // the output contract determines whether an answer is personal data
			return nil
		case b.Step.IsCount(field):
			return nil
		}
		var out []*plan.Field
		origins := columnRefs(refs)
		for _, r := range append(origins, equalities.KeysRevealedBy(origins)...) {
			if sc := s.ByName[r.Block].OutSchema; sc != nil {
				out = append(out, sc.Field(r.Field))
			}
		}
		return out
	})
	if b.Contract != "" {
		b.Contract = b.OutSchema.Name
	}
}

func (s *scenario) equalitiesOf(b *graph.Block) plan.Equalities {
	e := plan.Equalities{Step: b.Step}
	if b.Right == nil {
		return e
	}
	for _, in := range b.Inputs {
		e.Inputs[0] = append(e.Inputs[0], in.Block.Name)
	}
	e.Inputs[1] = []string{b.Right.Block.Name}
	e.Parents = func(c plan.ColumnRef) []plan.ColumnRef { return columnRefs(s.ByName[c.Block].FromFields[c.Field]) }
	return e
}

func columnRefs(refs []graph.Ref) (columns []plan.ColumnRef) {
	for _, r := range refs {
		columns = append(columns, plan.ColumnRef{Block: r.Block, Field: r.Field})
	}
	return columns
}

// warnOfUnknownOrigin warns about columns that may contain personal data because their origin is unknown. These
// columns are masked for viewers, but not in sinks.
func (s *scenario) warnOfUnknownOrigin(unknownOrigin map[plan.ColumnRef]bool) {
	for _, b := range s.Blocks {
		if b.Binding == nil {
			continue
		}
		names := slices.DeleteFunc(b.OutSchema.Names(), func(name string) bool { return !unknownOrigin[plan.ColumnRef{Block: b.Name, Field: name}] })
		if len(names) > 0 {
			s.Diags.AddAt(lang.CodePII, b, "step %q reads personal data, and the compiler cannot determine the origin of these columns: %s", b.Name, lang.JoinNames(names)).Warn().
				Note("they are masked for viewers, but sinks write them unmasked").
				WithHint(`tag their Go fields as personal data, such as pii:"email", or with pii:"none"`)
		}
	}
}

// markAnnotationPII marks a column as possible PII if it identifies annotated records and its origin is unknown. The
// record identifiers are then masked for viewers.
func (s *scenario) markAnnotationPII(p *plan.Plan, unknownOrigin map[plan.ColumnRef]bool) {
	for _, b := range s.Blocks {
		if b.AnnotatedSchema == nil || len(unknownOrigin) == 0 {
			continue
		}
		for i, f := range b.AnnotatedSchema.Fields {
			if _, ok := unknownOrigin[plan.ColumnRef{Block: b.Inputs[0].Block.Name, Field: f.Name}]; ok && f.PII == "" {
				b.AnnotatedSchema.Fields[i].PII = plan.UnknownPII
			}
		}
		p.Schemas[b.AnnotatedSchema.Name] = b.AnnotatedSchema.WithDigest().Schema
	}
}

// parseMask parses the mask= argument of a sink.
func (s *scenario) parseMask(b *graph.Block) {
	a := b.AST.Head.Arg("mask")
	switch {
	case a == nil || a.Value.Text == "false":
		return
	case a.Value.Text != "true":
		s.badValue(a.Value, "mask must be true or false, not %q", a.Value.Text).WithHint("write mask=true; the contract defines how each column is masked")
		return
	case !slices.ContainsFunc(b.InSchema.Fields, isPII):
		s.Diags.AddAtKey(lang.CodePII, a, "sink %q has no PII columns to mask", b.Name).Warn().
			WithHint("the pipeline runs only in a cluster whose catalog marks one of the columns; otherwise mark them in their contract, or remove mask=")
	}
	b.Mask = true
	if err := plan.CheckMask(b.InSchema.Fields); err != nil {
		s.Diags.AddAtKey(lang.CodePII, a, "%v", err).WithHint("%s", plan.MaskHint)
	}
}
