package schedules

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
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
	r         barn.Reader
	writers   map[metastore.Name][]*Schedule
	blockers  map[*Schedule]string // the results of blockerOf
	isVisited map[*Schedule]bool   // by findCycle
}

func newTriggerGraph(r barn.Reader, all []Schedule) *triggerGraph {
	g := &triggerGraph{r: r, writers: map[metastore.Name][]*Schedule{}, blockers: map[*Schedule]string{}, isVisited: map[*Schedule]bool{}}
	for i := range all {
		for _, table := range all[i].Writes {
			name := metastore.Name{Herd: all[i].Herd, Table: table}
			g.writers[name] = append(g.writers[name], &all[i])
		}
	}
	return g
}

func (g *triggerGraph) lastChange(s *Schedule) (last tableChange, _ error) {
	for _, name := range s.On {
		t, exists, err := metastore.Find(g.r, metastore.Name{Herd: s.Herd, Table: name})
		if err != nil {
			return last, err
		}
		if !exists {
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
		name := metastore.Name{Herd: s.Herd, Table: table}
		t, _, err := metastore.Find(g.r, name)
		if err != nil {
			return "", err
		}
		if t.Commit > s.Seen {
			continue
		}
		for _, writer := range g.writers[name] {
			state, err := g.unfinishedWork(writer, &t)
			if err != nil {
				return "", err
			}
			if state != "" {
				g.blockers[s] = fmt.Sprintf("waiting for table %s, because schedule %s %s", table, writer.Name, state)
				return g.blockers[s], nil
			}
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
	if err == nil && st.Final() && st.Phase != model.RunSucceeded && len(st.Outputs) == 0 {
		return "has not succeeded", nil
	}
	if errors.Is(err, errs.NotFound) {
		return "", nil
	}
	return "", err
}

// checkAcyclic refuses a schedule whose runs would start each other forever.
func checkAcyclic(r barn.Reader, added *Schedule) error {
	if len(added.On) == 0 {
		return nil
	}
	all, err := List(r, added.Herd)
	if err != nil {
		return err
	}
	all = append(slices.DeleteFunc(all, func(s Schedule) bool { return s.Name == added.Name }), *added)
	if cycle := newTriggerGraph(r, all).findCycle(added, added.Name); cycle != nil {
		return errs.E(errs.Invalid, "add schedule", "the schedules would start each other forever: %s", strings.Join(append(cycle, added.Name), ", then ")).
			WithHint("remove a table from on= in one of them")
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
