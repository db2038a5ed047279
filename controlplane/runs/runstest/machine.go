package runstest

import (
	"context"
	"flag"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/egress"
)

// Machine is a real Barn replica with the lifecycle handlers, and a directory of three workers and one herd.
type Machine struct {
	Barn *barn.Barn
}

// The fixed configuration of a Machine's cluster.
var (
	Bundle   = "sha256:" + fmt.Sprintf("%064d", 1)
	Nodes    = []string{"a", "b", "c"}
	Quota    = scheduler.Resources{MilliCPU: 2500}
	Capacity = scheduler.Resources{MilliCPU: 1000, Memory: 1 << 30}
)

func Directory() model.Directory {
	member := func(name string) model.Member {
		return model.Member{Name: name, Role: "worker", Worker: true, Prefix: netip.MustParsePrefix(fmt.Sprintf("fd00:0:0:%x::/64", name[0]))}
	}
	return model.Directory{
		Node: func(_ barn.Reader, name string) (model.Member, bool, error) {
			return member(name), name >= "a" && name <= "c", nil
		},
		Nodes: func(barn.Reader) ([]model.Member, error) {
			var out []model.Member
			for _, n := range Nodes {
				out = append(out, member(n))
			}
			return out, nil
		},
		Egress: func(barn.Reader, string) (egress.Rules, error) { return nil, nil },
		Herd:   func(_ barn.Reader, name string) (scheduler.Resources, bool, error) { return Quota, name == "h", nil },
	}
}

func New(t testing.TB) *Machine {
	t.Helper()
	reg := &barn.Registry{}
	artifacts.Register(reg)
	retention.Register(reg)
	lifecycle.Register(reg, lifecycle.Hooks{Directory: Directory()})
	_, trans := raft.NewInmemTransport("x")
	b, err := barn.Open(t.Context(), barn.Config{
		ID: "x", Dir: t.TempDir(), Registry: reg, SegmentSize: 1 << 20, TimeScale: 0.2,
		Transport: barn.Transport{Custom: trans},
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
	m := &Machine{b}
	if err := m.Do(artifacts.CmdRegister, map[string]any{"digest": Bundle, "size": 1, "herd": "h"}, nil); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *Machine) Do(kind string, payload, out any) error {
	return m.Barn.ProposeJSON(context.Background(), barn.Command{Kind: kind, Version: 1, Principal: "test", Time: time.Now()}, payload, out)
}

// WithRun returns a Machine with a ready node "a" in boot "b", and a run "r" with the given slices.
func WithRun(t testing.TB, slices ...model.SliceSpec) *Machine {
	t.Helper()
	return WithSinks(t, nil, slices...)
}

func WithSinks(t testing.TB, sinks []model.Sink, slices ...model.SliceSpec) *Machine {
	t.Helper()
	m := New(t)
	m.Must(t, lifecycle.CmdNodeSession, lifecycle.NodeHello{Node: "a", Boot: "b", Capacity: Capacity})
	m.Must(t, lifecycle.CmdNodeHealth, lifecycle.NodeCondition{Node: "a", Boot: "b", Healthy: true})
	regions := 0
	for _, s := range slices {
		regions = max(regions, s.Region+1)
	}
	m.Must(t, lifecycle.CmdSubmit, lifecycle.Submission{Spec: model.Spec{ID: "r", Name: "t", Herd: "h", BundleDigest: Bundle, Regions: regions, Slices: slices, Sinks: sinks}})
	return m
}

func (m *Machine) Must(t testing.TB, kind string, payload any) {
	t.Helper()
	if err := m.Do(kind, payload, nil); err != nil {
		t.Fatal(err)
	}
}

// Run returns a view and the state of run "r".
func (m *Machine) Run(t testing.TB) (barn.View, model.State) {
	t.Helper()
	v, err := m.Barn.View(t.Context(), barn.Stale)
	if err != nil {
		t.Fatal(err)
	}
	_, st, err := model.ReadRun(v, "test", "r")
	if err != nil {
		t.Fatal(err)
	}
	return v, st
}

// FewerChecks sets how many cases rapid tries in this test, unless -rapid.checks was changed from its default.
func FewerChecks(t *testing.T, checks string) {
	t.Helper()
	f := flag.Lookup("rapid.checks")
	original := f.Value.String()
	if original != "100" { // the flag was set explicitly
		return
	}
	if err := flag.Set(f.Name, checks); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = flag.Set(f.Name, original) }) // restoring a valid value cannot fail
}
