package plan

import (
	"maps"
	"slices"
	"strings"
)

// version1Steps lists the step kinds that exist in plan version 1.
var version1Steps = []StepKind{StepMap, StepPred, StepFlatMap, StepJoin, StepFilter, StepSelect, StepDerive, StepAggregate}

// SetVersion sets the plan's version to the oldest version whose readers can run the plan correctly. The compiler
// passes minimum to account for steps, arguments and functions that are not visible in the plan's fields.
func (p *Plan) SetVersion(minimum int) {
	p.Version = 1
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Connector != nil || b.ReadOptions != nil || b.MaxRejected != "" || b.HasExtendedFormat() || b.NeedsSingleWriter() || len(b.Egress)+len(b.Audiences) > 0 || b.Metrics != nil || b.Kind == KindSource && HasWildcard(b.URI) {
			p.Version = 2
		}
		// A herd can require masking on any sink, even one without mask=. Release 0.1 would write the values
		// unmasked, so it must not run a plan that writes PII.
		if b.Annotates != nil || len(b.Quality) > 0 || p.WritesPII(b) {
			p.Version = 2
		}
		// Release 0.1 supports only joins written in Go.
		if st := b.Step; st != nil && (!slices.Contains(version1Steps, st.Kind) || st.Kind == StepJoin && st.Func == "") {
			p.Version = 2
		}
	}
	if slices.ContainsFunc(p.Slices, func(s Slice) bool { return s.Copies > 0 }) {
		p.Version = 2
	}
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, func(f Field) bool {
			return typeNeedsPlanV2(f.Type) || f.Epoch != "" || f.Default != nil || f.Optional || f.hasBoolOrDurationEnum()
		}) {
			p.Version = 2
		}
	}
	if p.Nulls != "" || p.Stream != nil || p.Archs != nil || slices.ContainsFunc(p.Blocks, func(b Block) bool {
		return b.readsRecursively() || b.Requires.GPUs > 0 || b.ReadOptions != nil && b.ReadOptions.needsPlanV3() || b.Step != nil && b.Step.Row != ""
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
	if slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.needsVersion4() }) || p.SendsFileNames() {
		p.Version = 4
	}
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, func(f Field) bool { return f.TypedMembers || f.AlwaysList || f.NullElements || f.Stored == Elapsed }) {
			p.Version = 4
		}
	}
	if p.HasSinkGroups() || p.exchangesBetweenCopies() || p.Stream != nil && slices.ContainsFunc(p.groupByDemands(), func(group int) bool { return group != 0 }) {
		p.Version = 4
	}
	if p.SamplesByFile {
		p.Version = 5
	}
	if p.Named || p.OrdersBranches || p.Partitioned != nil || len(p.Definitions) > 0 || p.Schedule != nil && len(p.Schedule.On) > 0 || slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.needsVersion5() }) {
		p.Version = 5
	}
	for _, s := range p.Schemas {
		if slices.ContainsFunc(s.Fields, Field.needsVersion5) {
			p.Version = 5
		}
	}
	p.Version = max(p.Version, minimum)
}

// hasBoolOrDurationEnum reports whether the field has an enum of booleans or durations, which release 0.1 rejects.
func (f *Field) hasBoolOrDurationEnum() bool {
	return (f.Type == "bool" || f.Type == "duration") && slices.ContainsFunc(f.Rules, func(r Rule) bool { return r.Name == "enum" })
}

// needsVersion4 reports whether a block has an option that older engines would ignore.
func (b *Block) needsVersion4() bool {
	if st := b.Step; st != nil {
		if t := st.Timed; t != nil && (t.Calendar != "" || t.Early || t.Ordered) {
			return true
		}
		return len(st.Subtotals)+len(st.Formulas) > 0 || st.MaxRank != 0 || st.External != nil ||
			st.SQL || st.Outer || st.RowIfEmpty || st.Span != 0 || st.Kind == StepConvert
	}
	if b.Flow != nil && b.Flow.Changes != nil {
		return true
	}
	opts := b.FileOptions()
	return b.ReceivesPushes() || b.OmitsPartitionColumns() || b.Kind == KindSink && b.Format == "xlsx" || opts.HasMemberPattern() || !opts.isZero()
}

// needsVersion5 reports whether a block has an option that release 0.4 would ignore or misread.
func (b *Block) needsVersion5() bool {
	if b.Workers > 0 || b.ManagedTable() != "" || b.Format == BlobFormat || b.ConnectorAudience() != "" {
		return true
	}
	if b.Packages() != nil || b.IsExternal() && len(b.Egress) > 0 {
		return true
	}
	opts := b.FileOptions()
	if opts.FullIntervals || opts.RequiresColumns || b.Step != nil && b.Step.KeyTypes != nil || slices.Contains(slices.Collect(maps.Values(opts.Types)), Interval) {
		return true
	}
	if b.IsStaged() || opts.LogicalTypes || b.Step != nil && b.Step.External != nil && b.Step.External.LogicalTypes {
		return true
	}
	isPackedWorkbook := opts.SourceFormat == "xlsx" && (opts.Member != "" || strings.HasSuffix(strings.ToLower(b.URI), ".zip"))
	return b.Flow != nil && b.Flow.MergesReread || isPackedWorkbook || strings.Contains(opts.Element, ":")
}
