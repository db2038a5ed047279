package compile

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
)

// Only this file compiles a pipeline more than once. A pipeline may rely on one reading of an ambiguous source, or on
// narrow types, and only its errors show that. Each function makes one such choice, and calls the next.

func compileSource(ctx context.Context, dir, name string, src []byte, o options) (*Result, error) {
	o.listings, o.connectors = listings{}, connect.FactCache{}
	o.managedTables = newTableCache(ctx, dir)
	if o.query == nil {
		var err error
		if o.member, err = findMember(ctx, dir); err != nil {
			return nil, err
		}
	}
	return chooseAlternatives(src, func(alternatives map[graph.Ref]bool) (*Result, assumptions, error) {
		o.alternatives = alternatives
		return compileWithFallbacks(ctx, dir, name, src, o)
	})
}

// maxAlternativesTried limits how many times a pipeline that has an error is recompiled.
const maxAlternativesTried = 12

// compileFunc compiles a pipeline with a set of alternatives.
type compileFunc func(alternatives map[graph.Ref]bool) (*Result, assumptions, error)

// chooseAlternatives compiles with different sets of alternatives and returns the best result.
func chooseAlternatives(src []byte, compile compileFunc) (*Result, error) {
	first, used, err := compile(nil)
	if err != nil {
		return first, err
	}
	untidy := map[graph.Ref]bool{}
	for _, a := range used.ambiguous {
		if a.Kind == infer.Untidy {
			untidy[alternativeKey(a)] = true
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

// compileWithFallbacks compiles with the most permissive column types. If that produces errors, it compiles again
// with stricter types.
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
