package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// A column that is made of a pii column is one too. Marks that are added here leave the digest of a schema as it is, so
// they never decide whether two streams fit.

// markLike gives a field without a mark that of the first pii column among others.
func markLike(f *plan.Field, others []*plan.Field) {
	for _, o := range others {
		if f.PII == "" && o != nil && o.PII != "" {
			f.PII, f.Mask = o.PII, orElse(f.Mask, o.Mask)
		}
	}
}

func isPII(f plan.Field) bool { return f.PII != "" }

// upstream returns the streams that a block reads, as far as they are typed.
func (b *block) upstream() []*stream {
	return slices.DeleteFunc(append(slices.Clone(b.inputs), b.right), func(st *stream) bool { return schemaOf(st) == nil })
}

// sameNamed returns the columns of that name in the streams that a block reads.
func (b *block) sameNamed(name string) []*plan.Field {
	var out []*plan.Field
	for _, st := range b.upstream() {
		out = append(out, st.schema.field(name))
	}
	return out
}

// marked returns a schema whose fields have the marks of those that from returns. A schema may serve several blocks, so
// one that gets a mark is copied under another name.
func marked(sc *schema, name string, from func(field string) []*plan.Field) *schema {
	own := *sc
	own.Name, own.Fields = name, slices.Clone(sc.Fields)
	changed := false
	for i := range own.Fields {
		f := &own.Fields[i]
		markLike(f, from(f.Name))
		changed = changed || f.PII != sc.Fields[i].PII
	}
	if !changed {
		return sc
	}
	return &own
}

// followPII marks the output columns of a step that are made of pii columns.
func (s *scenario) followPII(b *block) {
	if b.out == nil || b.Step == nil || !slices.ContainsFunc(b.upstream(), func(st *stream) bool { return slices.ContainsFunc(st.schema.Fields, isPII) }) {
		return
	}
	if b.binding != nil && b.Step.Kind != plan.StepPred && !s.diags.HasErrors() && len(s.world.packages["."].errs) == 0 {
		s.goLineage(b)
	}
	name := b.out.Name
	if name != b.Name {
		name += "@" + b.Name
	}
	b.out = marked(b.out, name, func(field string) []*plan.Field {
		refs, known := b.fromFields[field]
		switch {
		case !known:
			return b.sameNamed(field)
		case b.asks() && b.in.field(field) == nil: // the output contract says whether an answer is personal
			return nil
		case b.Step.Counts(field):
			return nil
		}
		var out []*plan.Field
		for _, r := range refs {
			if sc := s.byName[r.block].out; sc != nil {
				out = append(out, sc.field(r.field))
			}
		}
		return out
	})
	if b.Contract != "" {
		b.Contract = b.out.Name
	}
}

// warnOfDoubtful names the columns that viewers get masked only because their origin is unknown.
func (s *scenario) warnOfDoubtful(doubtful map[plan.ColumnRef]bool) {
	for _, b := range s.blocks {
		if b.binding == nil {
			continue
		}
		names := slices.DeleteFunc(b.out.names(), func(name string) bool { return !doubtful[plan.ColumnRef{Block: b.Name, Field: name}] })
		if len(names) > 0 {
			s.diags.Add(lang.CodePII, b.Pos, b.ast.Head.Width(), "step %q reads personal data, and its code does not show what these columns are made of: %s", b.Name, listed(names)).Warn().
				Note("viewers get them masked, and sinks write them as they are").
				WithHint(`tag their Go fields as personal, such as pii:"email", or with pii:"none"`)
		}
	}
}

// markAnnotated marks the doubtful columns by which annotations name records, so that viewers get those names masked.
func (s *scenario) markAnnotated(p *plan.Plan, doubtful map[plan.ColumnRef]bool) {
	for _, b := range s.blocks {
		if b.annotated == nil || len(doubtful) == 0 {
			continue
		}
		for i, f := range b.annotated.Fields {
			if _, ok := doubtful[plan.ColumnRef{Block: b.inputs[0].block.Name, Field: f.Name}]; ok && f.PII == "" {
				b.annotated.Fields[i].PII = plan.UnknownPII
			}
		}
		p.Schemas[b.annotated.Name] = b.annotated.seal().Schema
	}
}

// mask reads mask= of a sink.
func (s *scenario) mask(b *block) {
	a := b.ast.Head.Arg("mask")
	switch {
	case a == nil || a.Value.Text == "false":
		return
	case a.Value.Text != "true":
		s.badValue(a.Value, "mask is true or false, not %q", a.Value.Text).WithHint("the contract says how each column is masked")
		return
	case !slices.ContainsFunc(b.in.Fields, isPII):
		s.diags.Add(lang.CodePII, a.KeyPos, len(a.Key), "sink %q has no pii column to mask", b.Name).
			WithHint("mark the columns in their contract, or remove mask=")
		return
	}
	b.Mask = true
	if err := plan.CheckMask(b.in.Fields); err != nil {
		s.diags.Add(lang.CodePII, a.KeyPos, len(a.Key), "%v", err).WithHint("%s", plan.MaskHint)
	}
}
