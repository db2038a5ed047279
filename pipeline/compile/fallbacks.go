package compile

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
)

// Only this file compiles a pipeline more than once. A pipeline may rely on the types that an earlier release gave it, or on one
// reading of an ambiguous source, and only its errors show that. Each function makes one such choice, and calls the next.

func compileSource(ctx context.Context, dir, name string, src []byte, o options) (*Result, error) {
	o.listings, o.connectors, o.sourceTypes = listings{}, connect.FactCache{}, sourceTypes{}
	o.managedTables = newTableCache(ctx, dir)
	if o.query == nil {
		var err error
		if o.member, err = findMember(ctx, dir); err != nil {
			return nil, err
		}
	}
	withBestTypes := func(o options) (*Result, error) {
		return chooseAlternatives(src, func(alternatives map[graph.Ref]bool) (*Result, assumptions, error) {
			o.alternatives = alternatives
			return chooseChangeReading(ctx, o, func(o options) (*Result, assumptions, error) {
				return compileWithFallbacks(ctx, dir, name, src, o)
			})
		})
	}
	return withinPlanLimit(ctx, func(limit int) (*Result, error) {
		o.MaxPlanVersion = limit
		return withReleasedSinks(o, withBestTypes)
	})
}

// withinPlanLimit calls compile without a limit, and then with the context's limit if a plan exceeds it.
func withinPlanLimit(ctx context.Context, compile func(limit int) (*Result, error)) (*Result, error) {
	r, err := compile(0)
	lookup, _ := ctx.Value(planLimitKey{}).(PlanLimit)
	if err != nil || lookup == nil || !r.exceeds(MinPlanLimit) {
		return r, err
	}
	limit, err := lookup(ctx)
	if err != nil {
		return nil, err
	}
	if !r.exceeds(limit) {
		return r, nil
	}
	r, err = compile(limit)
	if err != nil || !r.exceeds(limit) {
		return r, err
	}
	// An earlier error would make the compiler try other column types.
	for i, p := range r.Plans {
		if cause := r.versionCauses[i]; p.Version > limit {
			r.Diags.Add(lang.CodeNotImplemented, cause.pos, 1, "%s needs plan version %d, but the cluster runs only version %d", cause.what, p.Version, limit).
				WithHint("upgrade the cluster, or avoid the features that docs/operate/upgrade.md lists under \"Plan version\"")
		}
	}
	r.Plans, r.Examples = nil, nil
	return r, nil
}

// withReleasedSinks compiles again if release 0.4 stored a column of a sink differently.
func withReleasedSinks(o options, compile func(options) (*Result, error)) (*Result, error) {
	r, err := compile(o)
	if err != nil || r.Diags.HasErrors() || len(r.computedTimes) == 0 || o.MaxPlanVersion == MinPlanLimit {
		return r, err
	}
	frozen := o
	frozen.MaxPlanVersion = MinPlanLimit
	released, err := compile(frozen)
	if err != nil || released.unavailable {
		return released, err
	}
	if released.exceeds(MinPlanLimit) { // The release refused the pipeline.
		return r, nil
	}
	o.releasedSinks = fieldsOfSinks(released.Plans)
	maps.DeleteFunc(o.releasedSinks, func(c sinkColumn, old plan.Field) bool { return !differsInStorage(old, r.computedTimes[c]) })
	if len(o.releasedSinks) == 0 {
		return r, nil
	}
	return compile(o)
}

// maxAlternativesTried limits how many times a pipeline that has an error is recompiled.
const maxAlternativesTried = 12

// compileFunc compiles a pipeline with a set of alternatives.
type compileFunc func(alternatives map[graph.Ref]bool) (*Result, assumptions, error)

// chooseAlternatives compiles with different sets of alternatives and returns the best result.
//
// A pipeline that does not compile with the corrected readings may have been written around the faults of release 0.4.
// It then gets that release's reading of all columns, and so the same result.
func chooseAlternatives(src []byte, compile compileFunc) (*Result, error) {
	first, used, err := compile(nil)
	if err != nil {
		return first, err
	}
	corrected, untidy := map[graph.Ref]bool{}, map[graph.Ref]bool{}
	for _, a := range used.ambiguous {
		if a.Correction != "" {
			corrected[alternativeKey(a)] = true
		} else if a.Kind == infer.Untidy {
			untidy[alternativeKey(a)] = true
		}
	}
	if first.Diags.HasErrors() && len(corrected) > 0 {
		if r, err := addAlternatives(src, corrected, compile); err != nil || !r.Diags.HasErrors() {
			return r, err
		}
	}
	best, err := addAlternatives(src, map[graph.Ref]bool{}, func(alternatives map[graph.Ref]bool) (*Result, assumptions, error) {
		if len(alternatives) == 0 {
			return first, used, nil
		}
		return compile(alternatives)
	})
	if err == nil && best.Diags.HasErrors() && len(untidy) > 0 { // There may be too many to try each, or src may not name them.
		if r, err := addAlternatives(src, untidy, compile); err != nil || !r.Diags.HasErrors() {
			return r, err
		}
	}
	return best, err
}

// addAlternatives starts with the chosen alternatives, and adds each one that improves the result.
func addAlternatives(src []byte, chosen map[graph.Ref]bool, compile compileFunc) (*Result, error) {
	tried := map[string]bool{}
	best, used, err := compile(chosen)
	for err == nil && len(tried) < maxAlternativesTried {
		groups := candidateGroups(used.ambiguous, best.Diags.HasErrors(), src)
		at := slices.IndexFunc(groups, func(group []graph.Ref) bool { return !tried[attemptKey(chosen, group)] })
		if at < 0 {
			break
		}
		tried[attemptKey(chosen, groups[at])] = true
		extended := maps.Clone(chosen)
		for _, column := range groups[at] {
			extended[column] = true
		}
		r, nextUsed, compileErr := compile(extended)
		err = compileErr
		if err == nil && (!r.Diags.HasErrors() || isImprovement(r.Diags, best.Diags)) {
			best, used, chosen = r, nextUsed, extended
		}
	}
	return best, err
}

// attemptKey returns a unique key for trying group in addition to the chosen alternatives. The chosen set only
// grows, so its size is enough to identify it.
func attemptKey(chosen map[graph.Ref]bool, group []graph.Ref) string {
	key := strings.Repeat("+", len(chosen))
	for _, column := range group {
		key += column.Block + "\x00" + column.Field + "\x00"
	}
	return key
}

// isImprovement reports whether the current compilation got further than the previous compilation. That is the case
// if its first error is on a later line, or on the same line with fewer errors in total. A later first error counts
// as progress because an error in one step hides the errors in downstream steps.
func isImprovement(current, previous *lang.Diagnostics) bool {
	count, first := current.Errors()
	countBefore, firstBefore := previous.Errors()
	return countBefore > 0 && (first.Line > firstBefore.Line || first.Line == firstBefore.Line && count < countBefore)
}

// chooseChangeReading compiles each changeReader with the meaning that it needs.
func chooseChangeReading(ctx context.Context, o options, compile func(options) (*Result, assumptions, error)) (*Result, assumptions, error) {
	best, used, err := compile(o)
	if err != nil || best.unavailable {
		return best, used, err
	}
	var changedSinks []*graph.Block
	for _, c := range best.changeReaders {
		needsRows := c.failed || cdc.ReadsTables(c.Graph) && c.resumesWith(plan.SavedAsRows)
		sinks := cdc.ChangelogSinks(c.Graph)
		if !needsRows && len(sinks) == 0 {
			continue
		}
		withRows := o
		withRows.changesAsRows = append(slices.Clip(o.changesAsRows), c.index)
		rows, rowsUsed, err := compile(withRows)
		switch {
		case err != nil || rows.unavailable:
			return rows, assumptions{}, err
		case slices.ContainsFunc(rows.changeReaders, func(r changeReader) bool { return r.index == c.index && r.failed }):
		case needsRows || c.sinksAcceptOnly(ctx, sinks, rows, best):
			best, used, o = rows, rowsUsed, withRows
		case c.mayPredateVersions():
			changedSinks = append(changedSinks, sinks...)
		}
	}
	for _, sink := range changedSinks {
		best.Diags.Add(lang.CodeStreaming, sink.Pos, sink.Width(), "sink %q gets the additional column op, which marks each row as inserted or deleted", sink.Name).Warn().
			WithHint(`to write only new rows, without that column, start with filter(where="op == 'insert'"); ` + confirmDefault)
	}
	return best, used, nil
}

// compileWithFallbacks compiles with the most permissive column types. If that produces errors, it compiles again
// with the stricter types that earlier releases used.
func compileWithFallbacks(ctx context.Context, dir, name string, src []byte, o options) (*Result, assumptions, error) {
	r, used, err := compileWidened(ctx, dir, name, src, o)
	if err == nil && r.Diags.HasErrors() && used.nullElements { // lists in Go do not accept null elements
		o.strictLists = true
		r, used, err = compileWidened(ctx, dir, name, src, o)
	}
	if err == nil && r.Diags.HasErrors() && used.unsampledNulls { // a Go step or a contract may not accept nulls
		o.sampledNulls = true
		r, used, err = compileWidened(ctx, dir, name, src, o)
	}
	if err != nil || !r.Diags.HasErrors() {
		return r, used, err
	}
	if r.joinsEqualTimes { // The columns may not be event times.
		asKeys := o
		asKeys.timesAsKeys = true
		if retried, used, err := compileWidened(ctx, dir, name, src, asKeys); err != nil || !retried.Diags.HasErrors() {
			return retried, used, err
		}
	}
	// Earlier releases typed a result such as sum(a * b) as non-nullable with 18 digits, and downstream blocks may
	// rely on that.
	for _, fallback := range [][2]bool{{true, false}, {false, true}, {true, true}} {
		o.resultsNeverNull, o.narrowResults = fallback[0], fallback[1]
		if o.resultsNeverNull && !used.derivedNulls || o.narrowResults && !used.wideResults {
			continue
		}
		if retried, used, err := compileWidened(ctx, dir, name, src, o); err != nil || !retried.Diags.HasErrors() {
			return retried, used, err
		}
	}
	return r, used, nil
}

// compileWidened is like compileOnce, but uses the widest column types with which the pipeline still compiles.
func compileWidened(ctx context.Context, dir, name string, src []byte, o options) (*Result, assumptions, error) {
	r, used, err := compileOnce(ctx, dir, name, src, o)
	for err == nil && !r.unavailable && (hasMore(r.tableReads, o.tableReads) || hasMore(r.decimals, o.decimals)) {
		o.tableReads, o.decimals = append(o.tableReads, r.tableReads...), append(o.decimals, r.decimals...)
		r, used, err = compileOnce(ctx, dir, name, src, o)
	}
	if err != nil || r.Diags.HasErrors() || len(r.proposedWidenings) == 0 {
		return r, used, err
	}
	if more := o.withMoreDigits(r.proposedWidenings); len(more.decimals) > len(o.decimals) {
		switch wider, _, err := compileOnce(ctx, dir, name, src, more); {
		case err != nil || wider.unavailable:
			return wider, assumptions{}, err
		case !wider.Diags.HasErrors() && !wider.dependsOnScale:
			r, o = wider, more
		}
	}
	for _, narrow := range []func(*graph.Widening){
		func(*graph.Widening) {},
		func(c *graph.Widening) { c.NullElements = nil }, // A Go step or a contract may not accept nulls.
		func(c *graph.Widening) { c.NullElements, c.Nullable = nil, false },
		func(c *graph.Widening) { c.NullElements, c.Text, c.Numbers = nil, nil, nil },
	} {
		o.widenings = graph.Widenings{}
		for at, c := range r.proposedWidenings {
			narrow(&c)
			o.widenings[at] = c
		}
		switch wider, _, err := compileOnce(ctx, dir, name, src, o); {
		case err != nil || !wider.Diags.HasErrors():
			return wider, used, err
		case wider.unavailable: // With narrower types, the next run could not resume from this one's checkpoint.
			return wider, assumptions{}, nil
		}
	}
	return r, used, nil
}

func hasMore[T comparable](found, known []T) bool {
	return slices.ContainsFunc(found, func(x T) bool { return !slices.Contains(known, x) })
}
