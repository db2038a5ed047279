//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// These two faults are never combined. The previous release rejects a certificate that is not yet valid by its
// clock, so clocks are shifted only after all nodes run the current release.
const clockShiftFault, releaseChangeFault = "clock moved", "release changed"

func faultsExcept(name string) []fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.name == name })
}

// A fault is a failure that can be injected into a node. inject returns a function that undoes it.
type fault struct {
	name   string
	inject func(ctx context.Context, s *soak, n *namespaces.Node) (heal func() error, err error)
}

var faults = []fault{
	{"server killed", killFault(namespaces.Server)},
	{"agent killed", killFault(namespaces.Agent)},
	{"keeper killed", func(_ context.Context, _ *soak, n *namespaces.Node) (func() error, error) {
		// When a keeper exits, PID 1 kills its slices.
		err := errors.Join(n.Signal(namespaces.Keeper, syscall.SIGKILL), n.KillSlices())
		return func() error { return n.Start(namespaces.Keeper) }, err
	}},
	{"power off", func(ctx context.Context, _ *soak, n *namespaces.Node) (func() error, error) {
		return func() error { return n.Boot(ctx) }, n.PowerOff()
	}},
	{"server paused", pauseFault(namespaces.Server)},
	{"agent paused", pauseFault(namespaces.Agent)},
	{"cable cut", func(_ context.Context, _ *soak, n *namespaces.Node) (func() error, error) {
		return func() error { return n.Plug(true) }, n.Plug(false)
	}},
	{"disk full", func(_ context.Context, s *soak, n *namespaces.Node) (func() error, error) {
		return n.FreeDisk, n.FillDisk(int64(s.rng.IntN(80)) << 20)
	}},
	{clockShiftFault, func(_ context.Context, s *soak, n *namespaces.Node) (func() error, error) {
		ahead := time.Duration(s.rng.IntN(7200)-3600) * time.Second
		return func() error { return n.SetClock(0) }, n.SetClock(ahead)
	}},
	{releaseChangeFault, func(ctx context.Context, s *soak, n *namespaces.Node) (func() error, error) {
		n.Program = s.programs[s.rng.IntN(len(s.programs))]
		return func() error { return n.Boot(ctx) }, n.Shutdown()
	}},
}

func killFault(part string) func(context.Context, *soak, *namespaces.Node) (func() error, error) {
	return func(_ context.Context, _ *soak, n *namespaces.Node) (func() error, error) {
		return func() error { return n.Start(part) }, n.Signal(part, syscall.SIGKILL)
	}
}

func pauseFault(part string) func(context.Context, *soak, *namespaces.Node) (func() error, error) {
	return func(_ context.Context, _ *soak, n *namespaces.Node) (func() error, error) {
		return func() error { return n.Signal(part, syscall.SIGCONT) }, n.Signal(part, syscall.SIGSTOP)
	}
}

// soak injects random faults into a cluster.
type soak struct {
	*namespaces.Cluster
	rng      *rand.Rand
	programs []namespaces.Program
	faults   []fault
}

// injectFaults injects one fault, or two concurrent faults on different nodes, heals them after a short time, and
// returns their names.
func (s *soak) injectFaults(ctx context.Context) ([]string, error) {
	var names []string
	var heals []func() error
	nodes := s.rng.Perm(len(s.Nodes))[:1+s.rng.IntN(4)/3]
	for _, i := range nodes {
		f := s.faults[s.rng.IntN(len(s.faults))]
		names = append(names, s.Nodes[i].Name+": "+f.name)
		heal, err := f.inject(ctx, s, s.Nodes[i])
		if err != nil {
			return names, fmt.Errorf("%s: %w", names[len(names)-1], err)
		}
		heals = append(heals, heal)
	}
	time.Sleep(time.Duration(s.rng.ExpFloat64() * float64(700*time.Millisecond))) // the duration of the fault, not a wait for a condition
	for i, heal := range heals {
		if err := heal(); err != nil {
			return names, fmt.Errorf("healing %s: %w", names[i], err)
		}
	}
	return names, nil
}

// The cluster keeps working while nodes are killed, paused or disconnected, run out of disk space, have their clocks
// shifted, and switch between two releases. No acknowledged write is lost, and every run produces its result exactly
// once.
//
//test:covers controlplane/apiserver controlplane/barn agent controlplane/runs controlplane/artifacts
//test:covers controlplane/replica controlplane/services/agents controlplane/services/blobs controlplane/services/cluster controlplane/services/pipelines
//test:covers controlplane/scheduler internal/apiclient internal/plan
func TestProcessClusterUnderFaults(t *testing.T) {
	count, seed, shiftClocks := shop.Faults(t, 40) // binaries with an adjustable clock take minutes to build
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(count)*15*time.Second+3*time.Minute)
	defer cancel()
	s := &soak{rng: rand.New(rand.NewPCG(seed, seed)), faults: faultsExcept(clockShiftFault)}
	for _, release := range []string{"", released.Newest()} {
		p, err := Build(ctx, release, shiftClocks)
		if err != nil {
			t.Fatal(err)
		}
		s.programs = append(s.programs, p)
	}
	// The old release bootstraps the cluster, and the new release is held to a state version that the old one can
	// read.
	s.Cluster = testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: s.programs[1], Nodes: 3})
	for _, n := range s.Nodes {
		n.Config.StateVersion = barn.StateVersion - 1
	}
	u := shop.New(t, s.CLI, "../shop/orders")
	l := u.Load(ctx)
	defer l.Stop()
	faultCounts := map[string]int{}
	for i := 0; i < count; {
		if shiftClocks && i >= count/2 && s.programs[1] != s.programs[0] {
			s.programs[1], s.faults = s.programs[0], faultsExcept(releaseChangeFault)
			for _, n := range s.Nodes {
				n.Program = s.programs[0]
				if err := errors.Join(n.Shutdown(), n.Boot(ctx), s.Ready(ctx)); err != nil {
					t.Fatal(err)
				}
			}
		}
		names, err := s.injectFaults(ctx)
		t.Log(i, strings.Join(names, ", "))
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			_, kind, _ := strings.Cut(n, ": ")
			faultCounts[kind]++
		}
		i += len(names)
		// Wait for the cluster to recover before injecting the next fault.
		goal := l.Writes() + 1
		wait.For(ctx, t, "a write succeeds after "+strings.Join(names, ", "), func() error {
			if got := l.Writes(); got < goal {
				return fmt.Errorf("got %d writes, want %d", got, goal)
			}
			return nil
		})
	}
	if err := s.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	l.Stop()
	t.Logf("seed %d: %v; %d runs and %d writes acknowledged, %d commands failed", seed, faultCounts, len(l.Runs), len(l.Herds), len(l.Errs))
	u.Check(ctx, l)
}
