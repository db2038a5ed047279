package runs

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

func addCancelledRun(m *runstest.Machine, t *testing.T, id string) {
	t.Helper()
	m.Must(t, lifecycle.CmdSubmit, lifecycle.Submission{Spec: model.Spec{ID: id, Name: "t", Herd: "h", BundleDigest: runstest.Bundle, Regions: 1, Slices: []model.SliceSpec{{Name: "s"}}}})
	m.Must(t, lifecycle.CmdCancel, lifecycle.Cancellation{Run: id})
}

// Deleting a run leaves nothing in any table. An unfinished run cannot be deleted.
func TestDeletedRunLeavesNothing(t *testing.T) {
	m := runstest.New(t)
	if err := m.Barn.RaiseStateVersion(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	addCancelledRun(m, t, "old")
	m.Must(t, lifecycle.CmdSubmit, lifecycle.Submission{Spec: model.Spec{ID: "live", Name: "t", Herd: "h", BundleDigest: runstest.Bundle, Regions: 1, Slices: []model.SliceSpec{{Name: "s"}}}})
	for id, kind := range map[string]errs.Kind{"live": errs.Conflict, "none": errs.NotFound} {
		if err := m.Do(lifecycle.CmdDelete, lifecycle.Deletion{Runs: []string{id}}, nil); !errors.Is(err, kind) {
			t.Errorf("deleting run %s: got %v, want %v", id, err, kind)
		}
	}
	m.Must(t, lifecycle.CmdDelete, lifecycle.Deletion{Runs: []string{"old"}})
	v, err := m.Barn.View(t.Context(), barn.Stale)
	if err != nil {
		t.Fatal(err)
	}
	v.Range("/", func(key string, _ barn.Value) bool {
		if strings.Contains(key, "old") {
			t.Errorf("%s was not deleted", key)
		}
		return true
	})
	if !artifacts.IsReferencedBy(v, runstest.Bundle, "live") {
		t.Error("the other run no longer references its bundle")
	}
}

// Retention keeps the newest finished runs, deletes old runs once the clock is confirmed, and never deletes an
// unfinished run.
func TestRetention(t *testing.T) {
	m := runstest.New(t)
	if err := m.Barn.RaiseStateVersion(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	mgr := New(Config{Barn: m.Barn, Directory: runstest.Directory()})
	m.Must(t, lifecycle.CmdSubmit, lifecycle.Submission{Spec: model.Spec{ID: "a-live", Name: "t", Herd: "h", BundleDigest: runstest.Bundle, Regions: 1, Slices: []model.SliceSpec{{Name: "s"}}}})
	for i := range 103 {
		addCancelledRun(m, t, fmt.Sprintf("r%03d", i))
	}
	runsKept, hour := int64(100), int64(3600)
	m.Must(t, retention.CmdSet, retention.Change{RunSeconds: &hour})
	m.Must(t, retention.CmdSet, retention.Change{Runs: &runsKept}) // leaves the age limit unchanged
	var runs, records retention.Cutoff
	lineage := func(barn.Reader, time.Time, int) ([]string, error) { return nil, nil }
	remainingRuns := func() []string { return idsOf(t, mgr, m.Barn, &apiv1.ListRunsRequest{Limit: 1000}, "") }
	now := time.Now()
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{0, 101}, {30 * time.Minute, 101}, {time.Hour, 101}, {2*time.Hour + time.Minute, 1}} {
		if err := mgr.retainOnce(t.Context(), now.Add(step.after), &outputKeeper{}, &runs, &records, lineage); err != nil {
			t.Fatal(err)
		}
		if got := remainingRuns(); len(got) != step.want || !slices.Contains(got, "a-live") || slices.Contains(got, "r002") {
			t.Errorf("after %v: got %d runs (%v), want %d, including a-live but not r002", step.after, len(got), got, step.want)
		}
	}
}

func TestRetentionKeepsTheOnlyCopyOfRows(t *testing.T) {
	m := runstest.New(t)
	mgr := New(Config{Barn: m.Barn, Directory: runstest.Directory()})
	p := &plan.Plan{Blocks: []plan.Block{
		{Name: "file", Kind: plan.KindSink, URI: "file://out.csv"},
		{Name: "log", Kind: plan.KindSink, URI: "table://log", Appends: true},
		{Name: "table", Kind: plan.KindSink, URI: "table://t"},
		{Name: "dlq", Kind: plan.KindDLQ, URI: "file://rejected.jsonl"},
	}}
	keeper, want := &outputKeeper{runs: map[string]keptOutput{}}, []string{}
	for i, r := range []struct {
		spec    model.Spec
		outputs []string
		isKept  bool
	}{
		{model.Spec{Name: "daily", Params: map[string]string{"partition": "1"}}, []string{"file"}, false},
		{model.Spec{Name: "daily", Params: map[string]string{"partition": "2"}}, []string{"file"}, true},
		{model.Spec{Name: "daily", Params: map[string]string{"partition": "1"}}, []string{"file"}, true},
		{model.Spec{Name: "load", Slices: []model.SliceSpec{{Resume: true}}}, []string{"file"}, true},
		{model.Spec{Name: "load", Slices: []model.SliceSpec{{Resume: true}}}, []string{"file"}, true},
		{model.Spec{Name: "append"}, []string{"log", "dlq"}, true},
		{model.Spec{Name: "append"}, []string{"log"}, false},
		{model.Spec{Name: "replace"}, []string{"table", "dlq"}, false},
		{model.Spec{Name: "replace"}, []string{"table", "dlq"}, true},
	} {
		id, st := fmt.Sprint("r", i), model.State{}
		for _, block := range r.outputs {
			st.Outputs = append(st.Outputs, model.Output{Block: block, Parts: []model.Part{{Rows: 1}}})
		}
		addCancelledRun(m, t, id)
		if keeper.runs[id] = keptOutputOf(&r.spec, &st, p); !r.isKept {
			want = append(want, id)
		}
	}
	expect := func(maxRuns int64, byAge bool, want []string) {
		t.Helper()
		if got, err := mgr.oldRuns(t.Context(), keeper, maxRuns, time.Now().Add(time.Hour), byAge); err != nil || !slices.Equal(got, want) {
			t.Errorf("with %d runs and byAge = %v, retention deletes %v, %v; want %v", maxRuns, byAge, got, err, want)
		}
	}
	expect(1, false, want[:len(want)-1])
	expect(100, true, want)
	m.Must(t, retention.CmdSet, retention.Change{RunSeconds: new(int64(3600))})
	expect(100, true, slices.Sorted(maps.Keys(keeper.runs)))
}

// A retention age of "forever" must not overflow when the leader's clock is ahead.
func TestSaturatingAdd(t *testing.T) {
	forever := (retention.Settings{RunSeconds: math.MaxInt64}).RunAge()
	for _, c := range []struct{ age, by, want time.Duration }{
		{time.Hour, time.Minute, time.Hour + time.Minute},
		{forever, 0, forever},
		{forever, time.Hour, math.MaxInt64},
	} {
		if got := saturatingAdd(c.age, c.by); got != c.want {
			t.Errorf("saturatingAdd(%v, %v) = %v, want %v", c.age, c.by, got, c.want)
		}
	}
}
