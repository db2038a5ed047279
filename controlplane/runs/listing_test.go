package runs

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
)

func idsOf(t testing.TB, m *Manager, b *barn.Barn, req *apiv1.ListRunsRequest, herd string) []string {
	t.Helper()
	v, err := b.View(t.Context(), barn.Stale)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := m.List(t.Context(), v, req, herd, NoJobs)
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, r := range resp.Runs {
		ids = append(ids, r.Id)
	}
	return ids
}

// An unfinished run is listed no matter how many later runs have finished.
func TestListShowsLiveRuns(t *testing.T) {
	m := runstest.New(t)
	mgr := New(Config{Barn: m.Barn, Directory: runstest.Directory()})
	submit := func(id string) {
		m.Must(t, lifecycle.CmdSubmit, lifecycle.Submission{Spec: model.Spec{ID: id, Name: "t", Herd: "h", BundleDigest: runstest.Bundle, Regions: 1, Slices: []model.SliceSpec{{Name: "s"}}}})
	}
	submit("waits")
	for i := range 101 {
		id := fmt.Sprintf("r%03d", i)
		submit(id)
		m.Must(t, lifecycle.CmdCancel, lifecycle.Cancellation{Run: id})
	}
	submit("new")
	for _, c := range []struct {
		name string
		req  *apiv1.ListRunsRequest
		want []string
	}{
		{"live", &apiv1.ListRunsRequest{Live: true}, []string{"new", "waits"}},
		{"first page of live runs", &apiv1.ListRunsRequest{Live: true, Limit: 1}, []string{"new"}},
		{"second page of live runs", &apiv1.ListRunsRequest{Live: true, Limit: 1, Before: "new"}, []string{"waits"}},
		{"after a finished run", &apiv1.ListRunsRequest{Live: true, Before: "r050"}, []string{"waits"}},
		{"pending", &apiv1.ListRunsRequest{State: model.RunPending}, []string{"new", "waits"}},
		{"live and cancelled", &apiv1.ListRunsRequest{State: model.RunCancelled, Live: true}, nil},
		{"any", &apiv1.ListRunsRequest{Limit: 3}, []string{"new", "r100", "r099"}},
		{"herd without runs", &apiv1.ListRunsRequest{Herd: "other"}, nil},
	} {
		if got := idsOf(t, mgr, m.Barn, c.req, ""); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
	if got := idsOf(t, mgr, m.Barn, &apiv1.ListRunsRequest{}, ""); len(got) != 100 {
		t.Errorf("an empty request returned %d runs, want 100", len(got))
	}
	if got := idsOf(t, mgr, m.Barn, &apiv1.ListRunsRequest{Live: true}, "other"); got != nil {
		t.Errorf("runs visible to another herd = %v, want none", got)
	}
}

// write is the payload of a test command that sets keys. An empty value deletes the key.
type write map[string]string

// TestListingEqualsTables compares the index with the tables that it is derived from, while runs are submitted,
// changed and deleted. It also queries with views that are older than the index.
func TestListingEqualsTables(t *testing.T) {
	reg := &barn.Registry{}
	reg.Handle("test.write", 1, func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
		var w write
		if err := json.Unmarshal(payload, &w); err != nil {
			return nil, err
		}
		for k, v := range w {
			if v == "" {
				tx.Delete(k)
			} else {
				tx.Put(k, []byte(v))
			}
		}
		return nil, nil
	})
	_, trans := raft.NewInmemTransport("x")
	b, err := barn.Open(t.Context(), barn.Config{
		ID: "x", Dir: t.TempDir(), Registry: reg, SegmentSize: 1 << 20, TimeScale: 0.2, Transport: barn.Transport{Custom: trans},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	if err := b.Bootstrap([]barn.Member{{ID: "x", Addr: "x"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.WaitLeadership(t.Context()); err != nil {
		t.Fatal(err)
	}
	mgr := New(Config{Barn: b, Directory: runstest.Directory()})
	phases := []string{model.RunPending, model.RunRunning, model.RunCommitting, model.RunSucceeded, model.RunFailed, model.RunCancelled}
	herds := []string{"g", "h"}
	serial := 0
	runstest.FewerChecks(t, "20")
	rapid.Check(t, func(rt *rapid.T) {
		specs := map[string]model.Spec{}
		do := func(w write) {
			data, err := json.Marshal(w)
			if err != nil {
				rt.Fatal(err)
			}
			if _, err := b.Propose(t.Context(), barn.Command{Kind: "test.write", Version: 1, Payload: data, Time: time.Now()}); err != nil {
				rt.Fatal(err)
			}
		}
		remove := func(id string) {
			s := specs[id]
			do(write{model.SpecPrefix + id: "", model.StatePrefix + id: "", model.NewestKey(&s): ""})
			delete(specs, id)
		}
		var old barn.View // an earlier view
		takeView := func() {
			if old, err = b.View(t.Context(), barn.Stale); err != nil {
				rt.Fatal(err)
			}
		}
		takeView()
		rt.Repeat(map[string]func(*rapid.T){
			"submit": func(rt *rapid.T) {
				serial++
				s := model.Spec{ID: fmt.Sprintf("r%05d", serial), Herd: rapid.SampledFrom(herds).Draw(rt, "herd"), Submitted: time.Unix(int64(serial/3), 0)}
				data, err := json.Marshal(s)
				if err != nil {
					rt.Fatal(err)
				}
				do(write{model.SpecPrefix + s.ID: string(data), model.StatePrefix + s.ID: `{"phase":"pending"}`, model.NewestKey(&s): `"` + s.Herd + `"`})
				specs[s.ID] = s
			},
			"change": func(rt *rapid.T) {
				if len(specs) > 0 {
					id := rapid.SampledFrom(slices.Sorted(maps.Keys(specs))).Draw(rt, "run")
					do(write{model.StatePrefix + id: `{"phase":"` + rapid.SampledFrom(phases).Draw(rt, "phase") + `"}`})
				}
			},
			"delete": func(rt *rapid.T) {
				if len(specs) > 0 {
					remove(rapid.SampledFrom(slices.Sorted(maps.Keys(specs))).Draw(rt, "run"))
				}
			},
			"take view":  func(*rapid.T) { takeView() },
			"drop index": func(*rapid.T) { mgr.index.watcher = nil },
			"": func(rt *rapid.T) {
				v, err := b.View(t.Context(), barn.Stale)
				if err != nil {
					rt.Fatal(err)
				}
				want := map[listKey][]string{}
				v.Range(model.NewestPrefix, func(key string, herd barn.Value) bool {
					id := runOfNewest(key)
					state, _ := v.Get(model.StatePrefix + id)
					run := indexEntry{key: key, herd: herdOfNewest(herd), phase: phaseOf(state.Data)}
					for _, k := range run.sets() {
						want[k] = append(want[k], id)
					}
					return true
				})
				queryView := v
				if rapid.Bool().Draw(rt, "from an old state") {
					queryView = old
				}
				for _, herd := range append(herds, "") {
					for _, phase := range append(phases, "", listLive) {
						k := listKey{herd, phase}
						got, resultView, err := mgr.index.page(t.Context(), b, queryView, listQuery{listKey: k, limit: 1000, showsJob: NoJobs})
						if err != nil {
							rt.Fatal(err)
						}
						if resultView.Index() < queryView.Index() {
							rt.Fatalf("%+v: got a view at index %d, want at least %d", k, resultView.Index(), queryView.Index())
						}
						if resultView.Index() == v.Index() && !slices.Equal(got, want[k]) {
							rt.Fatalf("%+v: got %v, want %v", k, got, want[k])
						}
					}
				}
			},
		})
		for id := range specs {
			remove(id)
		}
	})
}
