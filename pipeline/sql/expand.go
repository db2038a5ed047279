package sql

import "github.com/runink/runink/pipeline/logical"

// expand returns simpler relations for one that no step computes, and nil for any other.
func expand(r logical.Relation) logical.Relation {
	switch r := r.(type) {
	case *logical.Aggregate:
		return expandAggregate(r)
	case *logical.TimeWindows:
		refuseUngrouped(r)
	case *logical.Window:
		if needKeys(r.Keys) {
			return partitionByKeys(r)
		}
	case *logical.Join:
		if r.Kind == logical.AsOfJoin && logical.ReadsChanges(r) {
			return asRangeJoin(r)
		}
	}
	return nil
}

func expandAggregate(a *logical.Aggregate) logical.Relation {
	if needKeys(a.Keys) {
		return groupByKeys(a)
	}
	switch w := groupByWindow(a); {
	case w == nil:
		return nil
	case logical.ReadsChanges(w.In):
		return &logical.Aggregate{In: withBounds(w), Keys: a.Keys, Calls: a.Calls, At: a.At}
	default:
		return w
	}
}
