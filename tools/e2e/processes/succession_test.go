//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// awaitSaved waits until a run has reached a stage, and has saved all its tasks but one.
func (l *lake) awaitSaved(ctx context.Context, id, stage string) *v1.Run {
	l.t.Helper()
	return l.await(ctx, id, "all tasks but one are saved", func(r *v1.Run) bool {
		var unsaved int32
		for _, s := range r.GetScaling().GetStages() {
			unsaved += s.Tasks - s.Saved
		}
		return stageNamed(r, stage) != nil && unsaved == 1
	})
}

// checkNothingRepeated compares the reports of a coordinator and its successor.
func (l *lake) checkNothingRepeated(before, after *v1.Run) {
	l.t.Helper()
	var finished, all, ran int32
	for _, s := range before.Scaling.Stages {
		finished += s.Done
	}
	for _, s := range after.Scaling.Stages {
		all += s.Tasks
	}
	for _, s := range after.Scaling.Slices {
		ran += s.Tasks
	}
	l.t.Logf("%d of %d tasks had finished, and the successor ran %d", finished, all, ran)
	if ran != all-finished {
		l.t.Errorf("%d tasks were repeated:\n%s", ran-(all-finished), l.describeRun(after.Id))
	}
}

// killSlice kills one of the slices that have a role.
func (l *lake) killSlice(run *v1.Run, role string) {
	l.t.Helper()
	for name, n := range l.slicesWithRole(run, role) {
		if killed, err := n.KillSlice(name); killed == 0 || err != nil {
			l.t.Fatalf("killed %d slices: %v", killed, err)
		}
		return
	}
	l.t.Fatalf("the run has no %s:\n%s", role, l.describeRun(run.Id))
}

// checkHomeDies repeats the run of checkSeveralSlices, and kills a home. The surviving workers of the Go step must read
// the records of their dead letters through the new coordinator.
func (l *lake) checkHomeDies(ctx context.Context, bundle string, want *v1.Run) {
	l.hold(func(object string) bool { return strings.Contains(object, "/lineitem/f39") })
	id := strings.TrimSpace(l.mustRun("run", bundle, "--herd", "sales", "--task-size", "128Ki"))
	before := l.awaitSaved(ctx, id, "read lineitem")
	l.killSlice(before, "home")
	l.await(ctx, id, "the next attempt", func(r *v1.Run) bool { return r.Regions[0].Epoch > before.Regions[0].Epoch })
	l.hold(nil)
	after := l.await(ctx, id, "success", func(r *v1.Run) bool { return r.State == "succeeded" })
	l.checkNothingRepeated(before, after)
	if l.mustRun("artifact", "get", id+"/totals") != l.mustRun("artifact", "get", want.Id+"/totals") || after.Counts["rejected"].GetIn() != want.Counts["rejected"].GetIn() {
		l.t.Errorf("the results differ from those of the undisturbed run:\n%s", l.describeRun(id))
	}
}

// The coordinator dies while tasks write to S3. The store's proxy counts the objects that are read or written again.
//
//test:covers pipeline/tasks pipeline/engine/shuffle pipeline/runtime/tasks.go controlplane/runs/scaling.go controlplane/runs/lifecycle controlplane/runs/placement
func TestFinishedWorkOutlivesItsCoordinator(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	l := newEventLake(ctx, t)
	lastFile := fmt.Sprintf("/events/%02d.csv.gz", eventFiles-1)
	for _, tt := range []struct {
		name, key, stage, held string
		losesPower             bool
	}{
		{"its process is killed", "numbered/part-{#}.parquet", "read events", lastFile, false},
		{"its node loses power", "by-day/{day}.parquet", "start the large files of out", "2026-03-07", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l.t = t
			l.hold(func(object string) bool {
				return strings.HasSuffix(object, ".csv.gz") && !strings.HasSuffix(object, "/00.csv.gz")
			})
			id := l.submit(tt.key, "", "64Ki")
			l.await(ctx, id, "two workers", func(r *v1.Run) bool { return r.GetScaling().GetWorkers() == 2 })
			l.hold(func(object string) bool { return strings.Contains(object, tt.held) })
			before := l.awaitSaved(ctx, id, tt.stage)
			if tt.losesPower {
				for _, n := range l.slicesWithRole(before, "coordinator") {
					l.must(n.PowerOff())
				}
			} else {
				l.killSlice(before, "coordinator")
			}
			var read sync.Map
			l.hold(func(object string) bool {
				if strings.HasSuffix(object, ".csv.gz") {
					read.Store(path.Base(object), true)
				}
				return false
			})
			l.await(ctx, id, "the end of the run", func(r *v1.Run) bool { return r.Ended != nil })
			after := l.awaitEnd(ctx, id, "succeeded")
			l.checkRows(path.Dir(tt.key))
			l.checkNothingRepeated(before, after)
			for file := range read.Range {
				if file != path.Base(tt.held) && file != "00.csv.gz" { // A coordinator looks at the format of the first file.
					t.Errorf("%s was read again", file)
				}
			}
			if rows := after.Outputs[0].Rows; rows != eventFiles*eventsPerFile || after.Scaling.Workers > 0 {
				t.Errorf("want all rows counted once, and no workers left:\n%s", l.describeRun(id))
			}
		})
	}
}

// A divided run succeeds on nodes of two releases, whichever of them run its coordinator and that coordinator's
// successor.
//
//test:covers pipeline/tasks pipeline/runtime/tasks.go agent/pipeline/scaling.go controlplane/runs/scaling.go controlplane/runs/lifecycle
func TestDividedRunOnTwoReleases(t *testing.T) {
	oldBinary, oldErr := Build(t.Context(), released.Newest(), false)
	newBinary, err := Build(t.Context(), "", false)
	if err := errors.Join(oldErr, err); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	t.Setenv("PATH", os.Getenv("PATH")+":"+path.Dir(string(newBinary))) // Build gives a release no connectors.
	l := newLakeOn(t, namespaces.Config{Dir: t.TempDir(), Program: oldBinary, Nodes: 1, Workers: 3, Jobs: true})
	for _, n := range l.c.Nodes[:2] {
		n.Program = newBinary
		l.must(errors.Join(n.Shutdown(), n.Boot(ctx), l.c.Ready(ctx)))
	}
	wait.For(ctx, t, "the newest state version", func() error {
		status, err := l.c.Run(ctx, "cluster", "status")
		if err == nil && !strings.Contains(status, fmt.Sprintf("state version  %d\n", barn.StateVersion)) {
			err = errors.New(status)
		}
		return err
	})
	current, old := l.c.Nodes[:2], l.c.Nodes[2:]
	for _, tt := range []struct {
		name        string
		first, next []*namespaces.Node // next is nil if the coordinator does not die
		used        []*namespaces.Node // by the first attempt; a coordinator gets only workers of its release
	}{
		{"new", current, nil, current},
		{"old", old, nil, old},
		{"new then old", current, old, current},
		{"old then new", old, current, old},
		{"old then old", old, old, old},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l.t = t
			l.hold(func(object string) bool { return strings.Contains(object, "/orders/f07") })
			resume := l.drainAllBut(tt.first)
			id := strings.TrimSpace(l.mustRun("run", l.bundle, "--herd", "sales", "--task-size", "128Ki"))
			l.await(ctx, id, "a coordinator", func(r *v1.Run) bool { return stageNamed(r, "read orders") != nil })
			resume()
			l.await(ctx, id, "its workers", func(r *v1.Run) bool { return len(r.GetScaling().GetSlices()) == len(tt.used) })
			l.hold(func(object string) bool { return strings.Contains(object, "/lineitem/f39") })
			run := l.await(ctx, id, "all but one task of lineitem", func(r *v1.Run) bool {
				s := stageNamed(r, "read lineitem")
				return s != nil && s.Done == s.Tasks-1
			})
			deaths := 0
			if tt.next != nil {
				defer l.drainAllBut(tt.next)()
				l.killSlice(run, "coordinator")
				deaths++
			}
			if _, restarts := l.finish(ctx, id); restarts != deaths {
				t.Errorf("the run was restarted %d times:\n%s", restarts, l.describeRun(id))
			}
		})
	}
}

func (l *lake) drainAllBut(kept []*namespaces.Node) (resume func()) {
	drained := slices.DeleteFunc(slices.Clone(l.c.Nodes), func(n *namespaces.Node) bool { return slices.Contains(kept, n) })
	for _, n := range drained {
		l.mustRun("node", "drain", n.Name, "--reason", "test")
	}
	return func() {
		for _, n := range drained {
			l.mustRun("node", "resume", n.Name)
		}
	}
}
