package plan

import "slices"

// firstSteps are the step kinds of version 1.
var firstSteps = []StepKind{StepMap, StepPred, StepFlatMap, StepJoin, StepFilter, StepSelect, StepDerive, StepAggregate}

// Stamp gives the plan the oldest version whose readers run it as it is meant. minimum is the version that
// the compiler needs for steps, arguments and functions that the plan's fields do not reveal.
func (p *Plan) Stamp(minimum int) {
	p.Version = 1
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Outside != nil || b.Reading != nil || b.MaxRejected != "" || b.Special() || b.Whole() || len(b.Egress)+len(b.Audiences) > 0 || b.Metrics != nil || b.Kind == KindSource && HasWildcard(b.URI) {
			p.Version = 2
		}
		// A herd can ask any sink for masks, and the first release would write in clear.
		if b.Annotates != nil || len(b.Quality) > 0 || p.WritesPII(b) {
			p.Version = 2
		}
		// The first release has joins in Go only.
		if st := b.Step; st != nil && (!slices.Contains(firstSteps, st.Kind) || st.Kind == StepJoin && st.Func == "") {
			p.Version = 2
		}
	}
	if slices.ContainsFunc(p.Slices, func(s Slice) bool { return s.Copies > 0 }) {
		p.Version = 2
	}
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, func(f Field) bool {
			return laterType(f.Type) || f.Epoch != "" || f.Default != nil || f.Optional || f.enumOfOthers()
		}) {
			p.Version = 2
		}
	}
	if p.Nulls != "" || p.Stream != nil || p.Archs != nil || slices.ContainsFunc(p.Blocks, func(b Block) bool {
		return b.descends() || b.Requires.GPUs > 0 || b.Reading != nil && b.Reading.third() || b.Step != nil && b.Step.Row != ""
	}) {
		p.Version = 3
	}
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, func(f Field) bool { return f.Stored != "" || IsWide(f.Type) }) {
			p.Version = 3
		}
	}
	if slices.ContainsFunc(p.Columns, func(c ColumnLineage) bool { return c.NotPII }) ||
		slices.ContainsFunc(p.Edges, func(e Edge) bool { return e.Spread != "" || e.Partial }) {
		p.Version = 3
	}
	if slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.needsVersion4() }) {
		p.Version = 4
	}
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, func(f Field) bool { return f.TypedMembers || f.AlwaysList || f.NullElements || f.Stored == Elapsed }) {
			p.Version = 4
		}
	}
	p.Version = max(p.Version, minimum)
}

// enumOfOthers reports whether the field has an enum of booleans or durations, which the first
// release refuses.
func (f *Field) enumOfOthers() bool {
	return (f.Type == "bool" || f.Type == "duration") && slices.ContainsFunc(f.Rules, func(r Rule) bool { return r.Name == "enum" })
}

// needsVersion4 reports whether a block has an option that older engines would ignore.
func (b *Block) needsVersion4() bool {
	if st := b.Step; st != nil {
		return st.Outer || st.RowIfEmpty || st.Span != 0 || st.Kind == StepConvert
	}
	how := b.How()
	return b.OmitsPartitionColumns() || b.Kind == KindSink && b.Format == "xlsx" || how.SeveralMembers() || !how.isZero()
}
