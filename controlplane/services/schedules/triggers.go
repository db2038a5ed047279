package schedules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// A schedule with on= is stale if one of those tables has changed since its last run was submitted. It runs once it is stale,
// its last run has finished, and it is not waiting for any of its other tables. It waits for a table that another such schedule is
// about to write, or has failed to write. A pipeline that joins a table with one that is derived from it therefore runs
// once, and sees both changes. It never waits for a table that has changed already, or else a busy writer would starve it.

// tableChange is the latest commit to any of a schedule's tables.
type tableChange struct {
	commit  uint64
	time    time.Time
	missing string // one of the tables that do not exist, if any
}

// triggerGraph evaluates the schedules with on= in one view.
type triggerGraph struct {
	r             barn.Reader
	writers       map[metastore.Name][]*Schedule
	blockers      map[*Schedule]string                   // the results of blockerOf
	isVisited     map[*Schedule]bool                     // by findCycle
	expected      map[*Schedule]map[string]expectedWrite // the results of expectedWrites
	expectedNames map[*Schedule][]string                 // their sorted keys
	tables        map[metastore.Name]*metastore.Table
	calendars     map[plan.Partitioning]*plan.Calendar
}

func newTriggerGraph(r barn.Reader, all []Schedule) *triggerGraph {
	g := &triggerGraph{
		r: r, writers: map[metastore.Name][]*Schedule{}, blockers: map[*Schedule]string{}, isVisited: map[*Schedule]bool{},
		expected: map[*Schedule]map[string]expectedWrite{}, expectedNames: map[*Schedule][]string{},
		tables: map[metastore.Name]*metastore.Table{}, calendars: map[plan.Partitioning]*plan.Calendar{},
	}
	for i := range all {
		for _, table := range all[i].Writes {
			name := metastore.Name{Herd: all[i].Herd, Table: table}
			g.writers[name] = append(g.writers[name], &all[i])
		}
	}
	return g
}

// table returns a table of a schedule's herd. Its Latest is 0 if it does not exist.
func (g *triggerGraph) table(s *Schedule, table string) (*metastore.Table, error) {
	name := metastore.Name{Herd: s.Herd, Table: table}
	if t := g.tables[name]; t != nil {
		return t, nil
	}
	t, _, err := metastore.Find(g.r, name)
	if err != nil {
		return nil, err
	}
	t.Name, g.tables[name] = name, &t
	return &t, nil
}

func (g *triggerGraph) lastChange(s *Schedule) (last tableChange, _ error) {
	for _, name := range s.On {
		t, err := g.table(s, name)
		if err != nil {
			return last, err
		}
		if t.Latest == 0 {
			last.missing = name
		} else if t.Commit > last.commit {
			last.commit, last.time = t.Commit, t.Updated
		}
	}
	return last, nil
}

// due returns the change for which a schedule must run now, or else why a stale schedule waits. Both are zero if it is not stale.
func (g *triggerGraph) due(s *Schedule) (_ tableChange, waits string, _ error) {
	last, err := g.lastChange(s)
	switch {
	case err != nil:
		return tableChange{}, "", err
	case last.missing != "":
		return tableChange{}, "waiting for table " + last.missing + " to be written", nil
	case last.commit <= s.Seen:
		return tableChange{}, "", nil
	case g.isRunning(s):
		return tableChange{}, "waiting for run " + s.Run + " to finish", nil
	}
	if waits, err = g.blockerOf(s); waits != "" || err != nil {
		return tableChange{}, waits, err
	}
	return last, "", nil
}

func (g *triggerGraph) isRunning(s *Schedule) bool {
	_, isLive := g.r.Get(model.LivePrefix + s.Run)
	return isLive
}

// blockerOf says which of its tables a schedule must wait for, or returns "".
func (g *triggerGraph) blockerOf(s *Schedule) (string, error) {
	if blocker, ok := g.blockers[s]; ok {
		return blocker, nil
	}
	g.blockers[s] = ""
	for _, table := range s.On {
		t, err := g.table(s, table)
		if err != nil {
			return "", err
		}
		if g.blockers[s], err = g.awaitedWrite(t, nil, s.Seen); g.blockers[s] != "" || err != nil {
			return g.blockers[s], err
		}
	}
	return "", nil
}

// awaitedWrite says which write of a table a reader must wait for, or returns "". The reader has last read the table as of the
// log index seen. within is nil if the reader has no partitions.
func (g *triggerGraph) awaitedWrite(t *metastore.Table, within *plan.Period, seen uint64) (reason string, err error) {
	for _, writer := range g.writers[t.Name] {
		if writer.Partitioned != nil {
			reason, err = g.awaitedPartition(writer, t, within, seen)
		} else if t.Commit <= seen {
			if reason, err = g.unfinishedWork(writer, t); reason != "" {
				reason = fmt.Sprintf("waiting for table %s, because schedule %s %s", t.Table, writer.Name, reason)
			}
		}
		if reason != "" || err != nil {
			return reason, err
		}
	}
	return "", nil
}

// unfinishedWork says why a schedule has yet to write a table, or returns "".
func (g *triggerGraph) unfinishedWork(s *Schedule, written *metastore.Table) (string, error) {
	if g.isRunning(s) {
		return "is running", nil
	}
	if blocker, err := g.blockerOf(s); blocker != "" || err != nil {
		return "is waiting too", err
	}
	last, err := g.lastChange(s)
	switch isStale := last.commit > s.Seen; {
	case err != nil || written.Commit > max(last.commit, s.Seen): // Any later write counts, also that of a run by hand.
		return "", err
	case isStale && s.state() != active:
		return "is " + s.state(), nil
	case isStale:
		return "has yet to run", nil
	case s.SkipReason != "":
		return "could not start its run", nil
	}
	_, st, err := model.ReadRun(g.r, "read run", s.Run)
	if err == nil && st.Final() && st.Phase != model.RunSucceeded && !st.HasCommitted() {
		return "has not succeeded", nil
	}
	if errors.Is(err, errs.NotFound) {
		return "", nil
	}
	return "", err
}

// CheckReaders returns an Invalid error if the new definition of a table does not suit the schedules that have it in on=.
func CheckReaders(r barn.Reader, name metastore.Name) error {
	all, err := List(r, name.Herd)
	var readers []*Schedule
	for i := range all {
		if slices.Contains(all[i].On, name.Table) {
			readers = append(readers, &all[i])
		}
	}
	return cmp.Or(err, checkTriggers(r, "define "+name.Table, name.Herd, readers...))
}

// checkTriggers refuses schedules that nothing would start, or whose runs would start each other forever. r must have them already.
func checkTriggers(r barn.Reader, op, herd string, added ...*Schedule) error {
	if !slices.ContainsFunc(added, func(s *Schedule) bool { return len(s.On) > 0 }) {
		return nil
	}
	all, err := List(r, herd)
	if err != nil {
		return err
	}
	for i := range all {
		external, err := metastore.ExternalTables(r, herd, all[i].Publishes)
		if err != nil {
			return err
		}
		all[i].Writes = append(all[i].Writes, external...)
	}
	g := newTriggerGraph(r, all)
	for _, s := range added {
		if err := g.checkNoViews(op, s); err != nil {
			return err
		}
		clear(g.isVisited)
		if cycle := g.findCycle(s, s.Name); cycle != nil {
			return errs.E(errs.Invalid, op, "the schedules would start each other forever: %s", strings.Join(append(cycle, s.Name), ", then ")).
				WithHint("remove a table from on= in one of them")
		}
	}
	return nil
}

func (g *triggerGraph) checkNoViews(op string, s *Schedule) error {
	for _, name := range s.On {
		t, err := g.table(s, name)
		if err != nil {
			return err
		}
		if t.Definition.Kind() == table.KindView {
			return errs.E(errs.Invalid, op, "schedule %s has view %s in on=, but no run writes a view", s.Name, name).
				WithHint("name the view's tables there instead: %s", strings.Join(t.Definition.Reads, ", "))
		}
	}
	return nil
}

// findCycle returns the schedules that lead from the one named start to s, without s.
func (g *triggerGraph) findCycle(s *Schedule, start string) []string {
	g.isVisited[s] = true
	for _, table := range s.On {
		for _, writer := range g.writers[metastore.Name{Herd: s.Herd, Table: table}] {
			if writer.Name == start {
				return []string{start}
			}
			if g.isVisited[writer] {
				continue
			}
			if cycle := g.findCycle(writer, start); cycle != nil {
				return append(cycle, writer.Name)
			}
		}
	}
	return nil
}
