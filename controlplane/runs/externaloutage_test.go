package runs

import (
	"cmp"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/controlplane/scheduler"
)

func TestBatchRunWaitsForExternalSystems(t *testing.T) {
	for name, tt := range map[string]struct {
		version     uint16
		block, kind string
		wantPauses  int
	}{
		"source is down":  {5, "in", "unavailable", 4},
		"sink hangs":      {5, "out", "timeout", 4},
		"wrong password":  {5, "in", "denied", 0},
		"step fails":      {5, "step", "unavailable", 0},
		"state version 4": {4, "in", "unavailable", 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := runstest.New(t)
			if err := m.Barn.RaiseStateVersion(t.Context(), tt.version); err != nil {
				t.Fatal(err)
			}
			m.Must(t, lifecycle.CmdNodeSession, lifecycle.NodeHello{Node: "a", Boot: "b", Capacity: runstest.Capacity})
			m.Must(t, lifecycle.CmdNodeHealth, lifecycle.NodeCondition{Node: "a", Boot: "b", Healthy: true})
			m.Must(t, lifecycle.CmdSubmit, lifecycle.Submission{Spec: model.Spec{
				ID: "r", Name: "t", Herd: "h", BundleDigest: runstest.Bundle, Regions: 1, Slices: []model.SliceSpec{{Name: "s"}},
				ConnectorSources: []model.Sink{{Block: "in"}}, Sinks: []model.Sink{{Block: "out"}},
			}})
			outage := &model.Exit{Reason: "exit", Code: 1, Block: tt.block, Kind: tt.kind, Message: "no answer"}
			pauses := 0
			for _, st := m.Run(t); !st.Final() && pauses <= tt.wantPauses; _, st = m.Run(t) {
				r := st.Regions[0]
				if st.AwaitsRetry(r) {
					pauses++
					if !strings.Contains(st.WaitReason(), outage.Message) {
						t.Errorf("the run waits with the reason %q", st.WaitReason())
					}
					m.Must(t, lifecycle.CmdPublish, lifecycle.Publication{Run: "r"})
				}
				// Other failures between the outages keep their own retries.
				exit := cmp.Or(map[uint64]*model.Exit{5: {Reason: model.ExitLost}, 7: {Reason: "signal", Signal: 11}}[r.Epoch], outage)
				m.Must(t, lifecycle.CmdPlace, lifecycle.Placement{Groups: []lifecycle.PlacedGroup{{Run: "r", Epoch: r.Epoch, Assign: []scheduler.Assignment{{Slice: "s", Node: "a"}}}}})
				m.Must(t, lifecycle.CmdStatus, lifecycle.StatusReport{Node: "a", Boot: "b", Slices: []lifecycle.SliceReport{{Run: "r", Slice: "s", Epoch: r.Epoch, Phase: model.SliceExited, Exit: exit}}})
			}
			if pauses != tt.wantPauses {
				t.Errorf("the run paused %d times, want %d", pauses, tt.wantPauses)
			}
		})
	}
}
