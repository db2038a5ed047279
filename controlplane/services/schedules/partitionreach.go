package schedules

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/plan"
)

// A run may read other partitions than its own (plan.PartitionInputs). Those of a table in on= delay it, and make it stale once it
// has run. Those of the pipeline's own output also put its partitions in order.

// afterAllNames sorts after the name of every partition.
const afterAllNames = "~"

// nameRange holds the names of partitions from first to last.
type nameRange struct{ first, last string }

func (r nameRange) contains(name string) bool { return r.first <= name && name <= r.last }

func namesOverlapping(calendar *plan.Calendar, interval plan.Period) nameRange {
	return nameRange{calendar.At(interval.Start).Name, calendar.At(interval.End.Add(-time.Second)).Name}
}

// readersOf returns the partitions whose runs read a time in an interval.
func readersOf(calendar *plan.Calendar, interval plan.Period, reach plan.Reach) nameRange {
	first, last := calendar.At(interval.Start), calendar.At(interval.End.Add(-time.Second))
	return nameRange{calendar.Shift(first, -reach.After).Name, calendar.Shift(last, reach.Before).Name}
}

func (d *Definition) reachIn(t *metastore.Table) plan.Reach {
	if t.Layout == nil {
		return plan.Reach{}
	}
	return d.Reads.ReachIn(t.Table, t.Layout.Column)
}

// partitionsThatRan returns the records in a range that have had a run. It decodes no others.
func (d *Definition) partitionsThatRan(r barn.Reader, names nameRange) (found []partitionRecord, err error) {
	for _, table := range []barn.Table[partitionRecord]{unfinishedPartitions, finishedPartitions} {
		prefix := string(table) + d.partitionKey("")
		r.Range(prefix, func(key string, v barn.Value) bool {
			if name := key[len(prefix):]; !names.contains(name) {
				return name < names.first
			}
			p, decodeErr := barn.Decode[partitionRecord](key, v)
			if p.Seen != 0 {
				found = append(found, p)
			}
			err = cmp.Or(err, decodeErr)
			return err == nil
		})
	}
	return found, err
}

// readChange is a commit, with the partitions whose runs read what it has changed.
type readChange struct {
	readers nameRange
	commit  uint64
}

// eachReader visits the partitions that have run and read any of the changes, with the latest of those.
func (x *staleness) eachReader(changes []readChange, visit func(p *partitionRecord, commit uint64) error) error {
	if len(changes) == 0 {
		return nil
	}
	slices.SortFunc(changes, func(a, b readChange) int { return cmp.Compare(b.commit, a.commit) })
	all := changes[0].readers
	for _, c := range changes {
		all = nameRange{min(all.first, c.readers.first), max(all.last, c.readers.last)}
	}
	records, err := x.s.partitionsThatRan(x.g.r, all)
	for _, p := range records {
		if i := slices.IndexFunc(changes, func(c readChange) bool { return c.readers.contains(p.Name) }); i >= 0 {
			err = cmp.Or(err, visit(&p, changes[i].commit))
		}
	}
	return err
}

func (x *staleness) addReader(p *partitionRecord, commit uint64) error {
	_, err := x.add(p.Name, commit)
	return err
}

// addChangesOfPast makes the partitions stale that follow one that has changed. The ends of the schedule's runs show its own
// writes to any system, and its tables also show runs by hand and restores.
func (x *staleness) addChangesOfPast(ended []partitionEnd, now uint64) error {
	if !x.s.Reads.RerunsLater {
		return nil
	}
	var written []readChange
	for _, end := range ended {
		if end.Failure == "" {
			written = append(written, changeOfPast(end.Partition, now))
		}
	}
	err := x.eachReader(written, x.addSuccessor)
	for _, name := range x.s.Writes {
		err = cmp.Or(err, x.addChangesOfOwnTable(name))
	}
	return err
}

func changeOfPast(partition string, commit uint64) readChange {
	return readChange{nameRange{partition + "\x00", afterAllNames}, commit}
}

// addSuccessor leaves a partition alone that has yet to run anyway. Each run of a long history would otherwise rewrite the
// records of all later ones.
func (x *staleness) addSuccessor(p *partitionRecord, commit uint64) error {
	if p.StaleAt > p.Seen && !p.Running {
		return nil
	}
	return x.addReader(p, commit)
}

func (x *staleness) addChangesOfOwnTable(name string) error {
	t, err := x.g.table(x.s, name)
	if err != nil || t.Layout == nil || t.Commit <= x.s.Seen {
		return err
	}
	x.progress.Seen = max(x.progress.Seen, t.Commit)
	commits, err := t.ChangesSince(x.g.r, x.s.Seen)
	if err != nil {
		return err
	}
	var changes []readChange
	for _, c := range commits {
		changes = append(changes, changeOfPast(c.Partition, c.Commit))
	}
	return x.eachReader(changes, func(p *partitionRecord, commit uint64) error {
		written, _, err := metastore.FindPartition(x.g.r, t.Name, p.Name)
		if err != nil || written.Commit == commit || written.Submitted > commit { // It was restored too, or has been run by hand.
			return err
		}
		return x.addSuccessor(p, commit)
	})
}

// awaitedPast says which of its schedule's earlier partitions a partition must wait for, or returns "".
func (g *triggerGraph) awaitedPast(s *Schedule, p *partitionRecord) (reason string, _ error) {
	if !s.Reads.InOrder {
		return "", nil
	}
	err := unfinishedPartitions.Each(g.r, s.partitionKey(""), func(earlier partitionRecord) bool {
		if state := earlier.state(); earlier.Name < p.Name && state != partitionStale {
			reason = "waiting for its earlier partition " + earlier.Name + " (" + state + ")"
		}
		return reason == "" && earlier.Name < p.Name
	})
	if reason != "" || err != nil || !s.Reads.RerunsLater {
		return reason, err
	}
	return g.missingPredecessor(s, p)
}

func (g *triggerGraph) missingPredecessor(s *Schedule, p *partitionRecord) (string, error) {
	calendar, err := g.calendar(*s.Partitioned)
	if err != nil || p.Name <= calendar.First.Name {
		return "", err
	}
	interval, err := g.interval(*s.Partitioned, p.Name)
	if err != nil {
		return "", err
	}
	previous, err := s.partition(g.r, calendar.Previous(interval).Name)
	if err != nil {
		return "", err
	}
	lacking, _, err := g.outputsOf(s, &previous)
	if lacking == "" && (previous.Seen != 0 || len(s.Writes) > 0) {
		return "", err
	}
	return "waiting for its earlier partition " + previous.Name + ", which needs a backfill", err
}
