package schedules

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/calendar"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// A partition becomes stale in these ways, besides a backfill:
//   - A scheduled time makes every partition stale that has ended and never run, and the last few (lookback).
//   - A commit to a partition of a table in on= makes those stale that overlap it.
//   - A commit to a table in on= that has no partitions makes every partition stale that has ended.
//   - A commit to a partition that its run has read besides its own makes it stale (partitionreach.go).
//   - A write of an external table in on= makes those stale that have ended and overlap its interval, or else the latest that has ended.

const (
	// maxSwept is the number of partitions that can run at which a sweep pauses, so that a long history is not all held at once.
	maxSwept = 1000
	// maxStalePerCommand limits the size of a log entry.
	maxStalePerCommand = 10_000
)

// staleness collects what has happened to the partitions of a schedule.
type staleness struct {
	g        *triggerGraph
	s        *Schedule
	calendar *plan.Calendar
	progress Progress
	stale    map[string]uint64 // as in partitionUpdate
}

// recordPartitions records the ends of a schedule's runs, and the partitions that have become stale.
func (m *Manager) recordPartitions(ctx context.Context, v barn.View, g *triggerGraph, s *Schedule) (isChanged bool, _ error) {
	partitions, err := g.calendar(*s.Partitioned)
	if err != nil {
		return false, err
	}
	x := &staleness{g: g, s: s, calendar: partitions, progress: s.Progress, stale: map[string]uint64{}}
	if s.Times != "" && s.state() == active {
		times, err := m.calendars.get(&s.Definition)
		if err != nil {
			return false, err
		}
		now := m.cfg.Clock.Now()
		if x.progress.resetIfAhead(now) { // Partitions have run before they ended.
			u := partitionUpdate{Herd: s.Herd, Name: s.Name, Progress: &x.progress, ForgetFrom: partitions.At(now).Name}
			return true, m.propose(ctx, Principal, CmdUpdatePartitions, "", u, new(int))
		}
		if last := times.Last(x.progress.Done, now); !last.IsZero() {
			x.addScheduledTime(times, last)
		}
	}
	ended, err := m.endedRuns(v, g, s)
	if err := errors.Join(err, x.addTableChanges(), x.addChangesOfPast(ended, v.Index()), x.sweep()); err != nil {
		return false, err
	}
	if len(x.stale) == 0 && len(ended) == 0 && x.progress == s.Progress {
		return false, nil
	}
	u := partitionUpdate{Herd: s.Herd, Name: s.Name, Stale: map[string]uint64{}}
	for name, stale := range mapsx.Sorted(x.stale) {
		if u.Stale[name] = stale; len(u.Stale) < maxStalePerCommand {
			continue
		}
		if err := m.propose(ctx, Principal, CmdUpdatePartitions, "", u, new(int)); err != nil {
			return true, err
		}
		clear(u.Stale)
	}
	u.Progress, u.Ended = &x.progress, ended
	return true, m.propose(ctx, Principal, CmdUpdatePartitions, "", u, new(int))
}

// addScheduledTime also makes up for the first time that an outage or a pause has left out. The late data of the partitions
// before that would otherwise never be loaded.
func (x *staleness) addScheduledTime(times *calendar.Calendar, t time.Time) {
	if previous := x.progress.SweepUntil; !previous.IsZero() {
		if missed := times.Next(previous); missed.Before(t) {
			x.addLookback(missed)
		}
	}
	x.progress.Done, x.progress.SweepUntil = t, t
	x.addLookback(t)
}

func (x *staleness) addLookback(t time.Time) {
	p := x.calendar.At(t)
	for range x.s.Partitioned.Lookback {
		if p = x.calendar.Previous(p); p.Name >= x.calendar.First.Name {
			x.stale[p.Name] = 0
		}
	}
}

func (x *staleness) addTableChanges() error {
	for _, name := range x.s.On {
		t, err := x.g.table(x.s, name)
		if err != nil {
			return err
		}
		if t.Commit <= x.s.Seen {
			continue
		}
		x.progress.Seen = max(x.progress.Seen, t.Commit)
		if t.Definition != nil {
			if err := x.addEvents(t); err != nil {
				return err
			}
		} else if t.Layout == nil {
			x.progress.Swept, x.progress.SweepCommit = "", max(x.progress.SweepCommit, t.Commit)
			if t.Updated.After(x.progress.SweepUntil) {
				x.progress.SweepUntil = t.Updated
			}
		} else if err := x.addPartitionChanges(t); err != nil {
			return err
		}
	}
	return nil
}

func (x *staleness) addEvents(t *metastore.Table) error {
	for _, e := range t.Events {
		if e.Commit <= x.s.Seen {
			continue
		}
		latest := x.calendar.Previous(x.calendar.At(e.Time))
		from, to := latest.Start, latest.End
		if !e.From.IsZero() {
			from, to = e.From, slices.MinFunc([]time.Time{e.To, to}, time.Time.Compare)
		}
		for p := range x.calendar.Overlapping(from, to) {
			if _, err := x.add(p.Name, e.Commit); err != nil {
				return err
			}
		}
	}
	return nil
}

func (x *staleness) addPartitionChanges(t *metastore.Table) error {
	changes, err := t.ChangesSince(x.g.r, x.s.Seen)
	if err != nil {
		return err
	}
	reach := x.s.reachIn(t)
	var readBeyond []readChange
	for _, c := range changes {
		changed, err := x.g.interval(t.Layout.Partitioning, c.Partition)
		if err != nil {
			return err
		}
		for p := range x.calendar.Overlapping(changed.Start, changed.End) {
			if _, err := x.add(p.Name, c.Commit); err != nil {
				return err
			}
		}
		if reach != (plan.Reach{}) {
			readBeyond = append(readBeyond, readChange{readersOf(x.calendar, changed, reach), c.Commit})
		}
	}
	return x.eachReader(readBeyond, x.addReader)
}

// add makes a partition stale, unless a run has seen a commit or is going to.
func (x *staleness) add(name string, commit uint64) (isAdded bool, _ error) {
	p, err := x.s.partition(x.g.r, name)
	if covered := max(p.StaleAt, p.Seen); err != nil || covered != 0 && commit <= covered {
		return false, err
	}
	if earlier, ok := x.stale[name]; !ok || earlier != 0 && earlier < commit {
		x.stale[name] = commit
	}
	return true, nil
}

// sweep adds the next partitions that have ended by Progress.SweepUntil.
func (x *staleness) sweep() error {
	p := x.calendar.First
	if x.progress.Swept != "" {
		swept, err := x.calendar.Named(x.progress.Swept)
		if err != nil {
			return errs.WrapAs(errs.Corrupt, "read schedule "+x.s.Name, err)
		}
		p = x.calendar.Next(swept)
	}
	if p.End.After(x.progress.SweepUntil) {
		return nil
	}
	expected, err := x.g.expectedWrites(x.s)
	if err != nil {
		return err
	}
	limit := maxSwept
	for _, w := range expected {
		if !w.hasFailed && w.after != afterInputs {
			limit--
		}
	}
	for ; limit > 0 && !p.End.After(x.progress.SweepUntil); p = x.calendar.Next(p) {
		isAdded, err := x.add(p.Name, x.progress.SweepCommit)
		if err != nil {
			return err
		}
		if x.progress.Swept = p.Name; isAdded {
			limit--
		}
	}
	return nil
}

// endedRuns returns the runs that have ended since their start was recorded. A failure also ends, once a run by hand has
// written the partition.
func (m *Manager) endedRuns(v barn.View, g *triggerGraph, s *Schedule) (ended []partitionEnd, _ error) {
	unfinished, err := unfinishedPartitions.List(v, s.partitionKey(""))
	if err != nil {
		return nil, err
	}
	for _, p := range unfinished {
		end := partitionEnd{Partition: p.Name, Run: p.Run}
		if p.state() == partitionFailed {
			_, isRewritten, err := g.outputsOf(s, &p)
			if err != nil {
				return nil, err
			}
			if isRewritten {
				ended = append(ended, end)
			}
		}
		if !p.Running {
			continue
		}
		switch run, err := m.cfg.Runs.Get(v, p.Run); {
		case errors.Is(err, errs.NotFound):
			end.Failure = "its run was deleted before the schedule saw the result"
		case err != nil:
			return nil, err
		case run.Ended == nil:
			continue
		case run.State != string(model.RunSucceeded):
			end.Failure = cmp.Or(run.Reason, "its run has ended as "+run.State)
		}
		ended = append(ended, end)
	}
	return ended, nil
}
