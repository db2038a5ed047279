package iceberg

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/apache/iceberg-go"
	icetable "github.com/apache/iceberg-go/table"
)

const (
	// propertyRetain is the default for retain=. A table that a stream creates gets streamRetention.
	propertyRetain  = "runink.retain"
	streamRetention = "24h"
	forever         = "forever"
)

// retention holds the settings with which the library applies the specification's "Snapshot Retention Policy".
// Times and ages are in milliseconds.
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
		snapshotAge:  int64(p.number(icetable.MaxSnapshotAgeMsKey, int(age.Milliseconds()))),
		refAge:       int64(p.number(icetable.MaxRefAgeMsKey, math.MaxInt)),
		minSnapshots: p.number(icetable.MinSnapshotsToKeepKey, 1),
	}
	if isDefault := option == "" && retain == streamRetention; !isDefault {
		r.minAge = age.Milliseconds()
	}
	return r, p.err
}

// expired returns the references and the snapshots that the policy does not retain. The oldest snapshot is first.
func (r *retention) expired() (refs []string, snapshots []*snapshot, err error) {
	before, err := r.effective()
	if err != nil {
		return nil, nil, err
	}
	trial := icetable.New(nil, before, "", nil, nil).NewTransaction()
	if err := trial.ExpireSnapshots(); err != nil {
		return nil, nil, err
	}
	after, err := trial.StagedTable()
	if err != nil {
		return nil, nil, err
	}
	for name := range before.Refs() {
		if after.SnapshotByName(name) == nil {
			refs = append(refs, name)
		}
	}
	for id, s := range r.table.byID {
		if after.SnapshotByID(id) == nil {
			snapshots = append(snapshots, s)
		}
	}
	slices.SortFunc(snapshots, func(a, b *snapshot) int { return cmp.Compare(a.Time, b.Time) })
	return refs, snapshots, nil
}

// effective returns the table's metadata with the settings that apply to this sink. It is never committed.
func (r *retention) effective() (icetable.Metadata, error) {
	stored, err := r.table.library()
	if err != nil {
		return nil, err
	}
	updates := []icetable.Update{icetable.NewSetPropertiesUpdate(iceberg.Properties{
		icetable.MaxSnapshotAgeMsKey: strconv.FormatInt(max(r.snapshotAge, r.minAge), 10),
	})}
	for name, stored := range stored.Refs() {
		ref := r.table.Refs[name]
		ref.Snapshot, ref.Type = stored.SnapshotID, string(stored.SnapshotRefType)
		ref.MaxAge = max(cmp.Or(ref.MaxAge, r.refAge), r.minAge, 1)
		if stored.SnapshotRefType == icetable.BranchRef {
			ref.MaxSnapshotAge = max(cmp.Or(ref.MaxSnapshotAge, r.snapshotAge), r.minAge, 1)
			// One snapshot more is kept than the specification asks: the one that was current when the period began.
			// Time travel then works for the whole period.
			ref.MinSnapshots = max(cmp.Or(ref.MinSnapshots, r.minSnapshots), r.countRecent(ref)+1)
		}
		updates = append(updates, ref.set(name))
	}
	return icetable.UpdateTableMetadata(stored, updates, "")
}

// countRecent returns how many snapshots of a branch are within its period.
func (r *retention) countRecent(branch reference) (n int) {
	for s := range r.table.ancestry(r.table.byID[branch.Snapshot]) {
		if r.now-s.Time > branch.MaxSnapshotAge {
			break
		}
		n++
	}
	return n
}
