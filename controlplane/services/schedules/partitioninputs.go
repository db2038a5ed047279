package schedules

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// The inputs of a partition are current once every partition that overlaps it has been written, in each table in on=, and no
// schedule is about to write one of them again or has failed to. As with a whole table (triggers.go), a reader does not wait
// for a partition that has changed since its last run, unless the next write has failed.

// expectedWrite is a run of a partition that has yet to succeed.
type expectedWrite struct {
	state string // completes "schedule NAME"
	// after is the log index after which any write takes the place of this one, also that of a run by hand.
	after     uint64
	hasFailed bool
}

// afterInputs is the expectedWrite.after of a partition that waits for its inputs.
const afterInputs = math.MaxUint64

// inputWait says why a partition cannot run. It is zero if it can.
type inputWait struct {
	reason string
	// isIndefinite is set if an input is missing that nothing is about to write, as in a week that has not ended.
	isIndefinite bool
}

func (g *triggerGraph) calendar(p plan.Partitioning) (*plan.Calendar, error) {
	if c := g.calendars[p]; c != nil {
		return c, nil
	}
	c, err := p.Calendar()
	g.calendars[p] = c
	return c, errs.Wrap("read partitions", err)
}

// interval returns a partition by name, which may be before the first.
func (g *triggerGraph) interval(p plan.Partitioning, name string) (plan.Period, error) {
	c, err := g.calendar(p)
	if err != nil {
		return plan.Period{}, err
	}
	partition, err := c.Parse(name)
	return partition, errs.Wrap("read partitions", err)
}

// waitOf says what a partition must wait for.
func (g *triggerGraph) waitOf(s *Schedule, p *partitionRecord) (wait inputWait, _ error) {
	within, err := g.interval(*s.Partitioned, p.Name)
	if err != nil {
		return wait, err
	}
	calendar, err := g.calendar(*s.Partitioned)
	if err != nil {
		return wait, err
	}
	for _, name := range s.On {
		t, err := g.table(s, name)
		if err != nil {
			return wait, err
		}
		// A run does not wait for the future or for all history to exist. It becomes stale when those are written.
		reach := s.reachIn(t)
		required := calendar.Widen(within, plan.Reach{Before: reach.Before % plan.UnlimitedReach})
		if missing, err := g.missingInput(t, &required); missing != "" || err != nil {
			return inputWait{"waiting for " + missing + " to be written", true}, err
		}
		if wait.reason != "" {
			continue
		}
		if wait.reason, err = g.awaitedWrite(t, new(calendar.Widen(within, reach)), p.Seen); err != nil {
			return wait, err
		}
	}
	return wait, nil
}

// startWait is waitOf for a pending partition, which may also wait for its schedule's earlier partitions.
func (g *triggerGraph) startWait(s *Schedule, p *partitionRecord) (inputWait, error) {
	if reason, err := g.awaitedPast(s, p); reason != "" || err != nil {
		return inputWait{reason: reason}, err
	}
	return g.waitOf(s, p)
}

// missingInput names a table or a partition that a reader needs, but that neither exists nor is about to be written. It returns ""
// if there is none.
func (g *triggerGraph) missingInput(t *metastore.Table, within *plan.Period) (string, error) {
	if t.Latest == 0 {
		return "table " + t.Table, nil
	}
	if t.Layout == nil {
		return "", nil
	}
	calendar, err := g.calendar(t.Layout.Partitioning)
	if err != nil {
		return "", err
	}
	for p := range calendar.Overlapping(within.Start, within.End) {
		written, _, err := metastore.FindPartition(g.r, t.Name, p.Name)
		if err != nil {
			return "", err
		}
		isCovered := written.Exists()
		for _, writer := range g.writers[t.Name] {
			writes, err := g.expectedWrites(writer)
			if err != nil {
				return "", err
			}
			isCovered = isCovered || writes[p.Name].state != ""
		}
		if !isCovered {
			return "partition " + p.Name + " of table " + t.Table, nil
		}
	}
	return "", nil
}

// awaitedPartition is awaitedWrite for one partitioned writer.
func (g *triggerGraph) awaitedPartition(writer *Schedule, t *metastore.Table, within *plan.Period, seen uint64) (string, error) {
	writes, err := g.expectedWrites(writer)
	if err != nil || len(writes) == 0 {
		return "", err
	}
	read := nameRange{"", afterAllNames}
	if within != nil && t.Layout != nil {
		calendar, err := g.calendar(*writer.Partitioned)
		if err != nil {
			return "", err
		}
		read = namesOverlapping(calendar, *within)
	}
	names := g.expectedNames[writer]
	first, _ := slices.BinarySearch(names, read.first)
	for _, name := range names[first:] {
		if name > read.last {
			break
		}
		w := writes[name]
		written := metastore.Partition{Commit: t.Commit}
		if t.Layout != nil {
			if written, _, err = metastore.FindPartition(g.r, t.Name, name); err != nil {
				return "", err
			}
		}
		if isAbsent := t.Layout != nil && !written.Exists(); isAbsent || written.Commit <= w.after && (written.Commit <= seen || w.hasFailed) {
			return fmt.Sprintf("waiting for partition %s of table %s, because schedule %s %s", name, t.Table, writer.Name, w.state), nil
		}
	}
	return "", nil
}

// overlapping returns the names of a schedule's partitions that overlap an interval.
func (g *triggerGraph) overlapping(s *Schedule, interval plan.Period) (names []string, _ error) {
	calendar, err := g.calendar(*s.Partitioned)
	if err != nil {
		return nil, err
	}
	for p := range calendar.Overlapping(interval.Start, interval.End) {
		names = append(names, p.Name)
	}
	return names, nil
}

// expectedWrites returns, by name, the partitions that a schedule has yet to write. That includes those that will become stale
// when the schedules before it have run.
func (g *triggerGraph) expectedWrites(s *Schedule) (map[string]expectedWrite, error) {
	if writes, ok := g.expected[s]; ok || s.Partitioned == nil {
		return writes, nil
	}
	g.expected[s] = nil
	candidates, err := g.unsettledPartitions(s)
	if err != nil {
		return nil, err
	}
	writes := map[string]expectedWrite{}
	for name, p := range candidates {
		w, err := g.expectedWrite(s, &p)
		if err != nil {
			return nil, err
		}
		if w.state != "" {
			writes[name] = w
		}
	}
	g.expected[s], g.expectedNames[s] = writes, slices.Sorted(maps.Keys(writes))
	return writes, nil
}

func (g *triggerGraph) expectedWrite(s *Schedule, p *partitionRecord) (expectedWrite, error) {
	w := expectedWrite{after: max(p.StaleAt, p.Requested, p.Seen)}
	wait, err := g.waitOf(s, p)
	switch state := p.state(); {
	case state == partitionRunning:
		w.state = "is running"
	case wait.isIndefinite:
	case wait.reason != "":
		w = expectedWrite{state: "is waiting too", after: afterInputs}
	case state == partitionPending && s.state() != active:
		w.state = "is " + s.state()
	case state == partitionPending:
		w.state = "has yet to run"
	case state == partitionFailed:
		w.state, w.hasFailed = "has not succeeded", true
	}
	return w, err
}

// unsettledPartitions returns the records of a schedule's partitions that are unfinished, or whose inputs are.
func (g *triggerGraph) unsettledPartitions(s *Schedule) (map[string]partitionRecord, error) {
	records := map[string]partitionRecord{}
	err := unfinishedPartitions.Each(g.r, s.partitionKey(""), func(p partitionRecord) bool {
		records[p.Name] = p
		return true
	})
	if err != nil {
		return nil, err
	}
	for _, table := range s.On {
		for _, writer := range g.writers[metastore.Name{Herd: s.Herd, Table: table}] {
			if err := cmp.Or(g.addDependents(records, s, writer), g.addDependentsBeyond(records, s, writer, table)); err != nil {
				return nil, err
			}
		}
	}
	return records, nil
}

// addDependents adds the records of the partitions of s that overlap an expected write of another schedule.
func (g *triggerGraph) addDependents(records map[string]partitionRecord, s, writer *Schedule) error {
	writes, err := g.expectedWrites(writer)
	if err != nil {
		return err
	}
	for written := range writes {
		interval, err := g.interval(*writer.Partitioned, written)
		if err != nil {
			return err
		}
		names, err := g.overlapping(s, interval)
		if err != nil {
			return err
		}
		for _, name := range names {
			if _, isKnown := records[name]; isKnown {
				continue
			}
			if records[name], err = s.partition(g.r, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// addDependentsBeyond is like addDependents for the partitions that have run, and read more of a table than overlaps them.
func (g *triggerGraph) addDependentsBeyond(records map[string]partitionRecord, s, writer *Schedule, table string) error {
	t, err := g.table(s, table)
	written := g.expectedNames[writer]
	if err != nil || len(written) == 0 || s.reachIn(t) == (plan.Reach{}) {
		return err
	}
	calendar, calendarErr := g.calendar(*s.Partitioned)
	first, firstErr := g.interval(*writer.Partitioned, written[0])
	last, lastErr := g.interval(*writer.Partitioned, written[len(written)-1])
	if err := cmp.Or(calendarErr, firstErr, lastErr); err != nil {
		return err
	}
	readers, err := s.partitionsThatRan(g.r, readersOf(calendar, plan.Period{Start: first.Start, End: last.End}, s.reachIn(t)))
	for _, p := range readers {
		records[p.Name] = p
	}
	return err
}

// outputsOf inspects a partition in the tables that its schedule writes. lacking is one that does not have it. isRewritten is
// true if they all have it from a run that was submitted after the schedule's.
func (g *triggerGraph) outputsOf(s *Schedule, p *partitionRecord) (lacking string, isRewritten bool, _ error) {
	isRewritten = len(s.Writes) > 0
	for _, name := range s.Writes {
		t, err := g.table(s, name)
		if err != nil {
			return "", false, err
		}
		written, _, err := metastore.FindPartition(g.r, t.Name, p.Name)
		if err != nil {
			return "", false, err
		}
		if t.Latest == 0 || t.Layout != nil && !written.Exists() {
			return name, false, nil
		}
		isRewritten = isRewritten && written.Submitted > p.Seen
	}
	return "", isRewritten, nil
}
