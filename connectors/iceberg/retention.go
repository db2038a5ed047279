package iceberg

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

const (
	// propertyRetain is the default for retain=. A table that a stream creates gets streamRetention.
	propertyRetain  = "runink.retain"
	streamRetention = "24h"
	forever         = "forever"
)

// retention implements the specification's "Snapshot Retention Policy". Times and ages are in milliseconds.
type retention struct {
	table *table
	now   int64
	// These apply to the references that have no settings of their own.
	snapshotAge, refAge int64
	minSnapshots        int
	// minAge is the period that the user chose. It can only lengthen the table's periods.
	minAge int64
}

// newRetention returns nil if the sink must not expire anything. option is the value of retain=.
func newRetention(t *table, option string) (*retention, error) {
	retain := cmp.Or(option, t.Properties[propertyRetain], forever)
	if retain == forever || !t.settings.collectsGarbage {
		return nil, nil
	}
	age, err := parseRetention(retain)
	if err != nil {
		return nil, err
	}
	p := newPropertyReader(t.Properties)
	r := &retention{
		table: t, now: t.now(),
		snapshotAge:  int64(p.number("history.expire.max-snapshot-age-ms", int(age.Milliseconds()))),
		refAge:       int64(p.number("history.expire.max-ref-age-ms", math.MaxInt)),
		minSnapshots: p.number("history.expire.min-snapshots-to-keep", 1),
	}
	if isDefault := option == "" && retain == streamRetention; !isDefault {
		r.minAge = age.Milliseconds()
	}
	return r, p.err
}

// expired returns the references and the snapshots that the policy does not retain. The oldest snapshot is first.
func (r *retention) expired() (refs []string, snapshots []*snapshot) {
	t := r.table
	retained := map[int64]bool{} // has an entry for each snapshot of a remaining branch or tag
	r.markBranch(retained, t.current(), t.Refs[mainBranch])
	for _, name := range slices.Sorted(maps.Keys(t.Refs)) {
		ref := t.Refs[name]
		switch head := t.byID[ref.Snapshot]; {
		case name == mainBranch || head == nil:
		case r.isOlder(head, cmp.Or(ref.MaxAge, r.refAge)):
			refs = append(refs, name)
		case ref.Type == "branch":
			r.markBranch(retained, head, ref)
		default:
			retained[head.ID] = true
		}
	}
	for id, s := range t.byID {
		// A recent snapshot outside all branches may be staged for an audit.
		if keep, referenced := retained[id]; !keep && (referenced || r.isOlder(s, r.snapshotAge)) {
			snapshots = append(snapshots, s)
		}
	}
	slices.SortFunc(snapshots, func(a, b *snapshot) int { return cmp.Compare(a.Time, b.Time) })
	return refs, snapshots
}

// markBranch keeps one snapshot more than the specification asks: the one that was current when the period began.
// Time travel then works for the whole period.
func (r *retention) markBranch(retained map[int64]bool, head *snapshot, branch reference) {
	required, inPeriod := cmp.Or(branch.MinSnapshots, r.minSnapshots), true
	for s := range r.table.ancestry(head) {
		retained[s.ID] = retained[s.ID] || inPeriod || required > 0
		inPeriod = inPeriod && !r.isOlder(s, cmp.Or(branch.MaxSnapshotAge, r.snapshotAge))
		required--
	}
}

func (r *retention) isOlder(s *snapshot, age int64) bool { return r.now-s.Time > max(age, r.minAge) }
