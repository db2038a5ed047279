package rollout

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
)

// site is a model of machines that obey the orders of an upgrade from image "old" to image "new".
type site struct {
	Cluster
	r        *v1.Rollout
	returnAt map[string]int64 // of the machines that are down
	bad      bool             // the image fails its trial
}

func newSite(controls, workers int, limits *v1.RolloutLimits) *site {
	s := &site{
		Cluster: Cluster{Nodes: map[string]Node{}, Voters: controls, StateVersion: 5}, returnAt: map[string]int64{},
		r: &v1.Rollout{Id: 1, Kind: Upgrade, State: Running, Limits: limits, StateVersion: 5, Target: &v1.RolloutTarget{Digest: "new", System: "linux/amd64", Image: true, StateVersion: 5}},
	}
	for i := range controls + workers {
		n := &v1.Node{Name: fmt.Sprintf("n%04d", i), Role: "worker", State: "ready", Program: &v1.Program{Digest: "old", System: "linux/amd64", Image: true, Reverts: true}}
		if i < controls {
			n.Role = "control+worker"
		}
		s.Nodes[n.Name] = Node{Node: n}
		s.r.Nodes = append(s.r.Nodes, &Step{Name: n.Name, Phase: Pending})
	}
	return s
}

func (s *site) refresh(idle func(*Step) bool) {
	s.Away = nil
	for _, step := range s.r.Nodes {
		n := s.Nodes[step.Name]
		n.Idle = idle(step)
		n.Connected = s.Now >= s.returnAt[n.Name]
		n.State = "ready"
		if !n.Connected {
			n.State = "lost"
		}
		if !n.Connected && IsControl(n.Node) {
			s.Away = append(s.Away, n.Name)
		}
		s.Nodes[n.Name] = n
	}
}

// obey restarts a node if an order is due.
func (s *site) obey(step *Step, seconds int64) bool {
	order := DueOrder(s.r, step, &s.Cluster)
	if order == nil {
		return false
	}
	s.returnAt[step.Name] = s.Now + seconds
	if p := s.Nodes[step.Name].Program; s.bad {
		p.Failed = order.Id
	} else {
		p.Digest = "new"
	}
	return true
}

func (s *site) count(match func(*Step) bool) int {
	return len(s.r.Nodes) - len(slices.DeleteFunc(slices.Clone(s.r.Nodes), match))
}

// Random clusters keep the package's promises, although orders are lost and decisions are stored only in part.
func TestPromises(t *testing.T) {
	for seed := range uint64(300) {
		if err := checkPromises(rand.New(rand.NewPCG(seed, 0))); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func checkPromises(random *rand.Rand) error {
	const revival = 1000
	limits := &v1.RolloutLimits{MaxUnavailable: 1 + random.Int32N(8), Canaries: 1 + random.Int32N(2), SoakSeconds: random.Int64N(8), TimeoutSeconds: 100, MaxFailures: random.Int32N(3)}
	s := newSite(random.IntN(6), 1+random.IntN(12), limits)
	s.bad = random.IntN(3) == 0
	busyUntil, restarts := map[string]int64{}, map[bool]int{}
	for _, step := range s.r.Nodes {
		if random.IntN(6) == 0 {
			s.returnAt[step.Name] = revival
		}
	}
	workerRemains := func(step *Step) bool {
		return Remains(step) && step.Phase != Offline && !IsControl(s.Nodes[step.Name].Node)
	}
	for ; s.Now < 2*revival && s.r.State != Done && (s.r.State != Stopped || s.count(IsHeld) > 0); s.Now++ {
		if s.count(workerRemains) == 0 && s.count(IsHeld) == 0 {
			s.Now = max(s.Now, revival)
		} else if s.Now == revival-1 && s.count(workerRemains) > 0 {
			return fmt.Errorf("dead nodes have blocked workers: %v", s.r)
		}
		s.refresh(func(step *Step) bool {
			if !IsHeld(step) && random.IntN(4) == 0 {
				busyUntil[step.Name] = s.Now + random.Int64N(15)
			}
			return s.Now >= busyUntil[step.Name]
		})
		complete := s.decideAndStore(random)
		if s.count(IsHeld) > int(limits.MaxUnavailable) {
			return fmt.Errorf("too many nodes are unavailable: %v", s.r)
		}
		for _, step := range s.r.Nodes {
			if !complete || random.IntN(3) == 0 || !s.obey(step, 1+random.Int64N(6)) {
				continue
			}
			n := s.Nodes[step.Name]
			restarts[IsControl(n.Node)]++
			if IsControl(n.Node) {
				s.Away = append(s.Away, n.Name)
			}
			if !n.Idle || IsControl(n.Node) && len(s.Away) > max(1, (s.Voters-1)/2) {
				return fmt.Errorf("%s restarts while it is busy, or needed for the quorum: %v", n.Name, s.r)
			}
		}
	}
	if s.bad && (s.r.State != Stopped || restarts[true] > 1 || restarts[false] > int(limits.Canaries)) ||
		!s.bad && (s.r.State != Done || restarts[true]+restarts[false] != len(s.Nodes)) {
		return fmt.Errorf("%d control nodes and %d workers have restarted: %v", restarts[true], restarts[false], s.r)
	}
	return nil
}

// decideAndStore keeps only the changes that Decide returns, and sometimes only a prefix of them.
func (s *site) decideAndStore(random *rand.Rand) (complete bool) {
	next := proto.CloneOf(s.r)
	changes := Decide(next, &s.Cluster)
	complete = random.IntN(5) > 0
	if complete {
		s.r.State = next.State
	} else {
		changes = changes[:random.IntN(len(changes)+1)]
	}
	for _, step := range changes {
		s.r.Nodes[slices.Index(next.Nodes, step)] = step
	}
	return complete
}

// Each case has a control node and two idle workers.
func TestSpecialCases(t *testing.T) {
	undo := func(s *site) {
		s.r.Kind, s.r.Target.Digest = Undo, "old"
	}
	// The node restarted ten minutes ago, and has had the state for some seconds. The last worker is drained.
	trouble := func(node int, state string, seconds int64) func(*site) {
		return func(s *site) {
			s.Now = 600
			for _, step := range s.r.Nodes[:2] {
				step.Phase, step.Order = Done, "1"
			}
			s.r.Nodes[2].Phase = Draining
			n := s.Nodes[s.r.Nodes[node].Name]
			n.State = state
			n.LastChange = &timestamppb.Timestamp{Seconds: s.Now - seconds}
			s.Nodes["n0002"].Role = n.Role
		}
	}
	for name, tc := range map[string]struct {
		change func(*site)
		want   string
	}{
		"no trouble":          {trouble(1, "ready", 0), "running done done restarting"},
		"briefly unhealthy":   {trouble(1, "unhealthy", 5), "running done done draining"},
		"unhealthy":           {trouble(1, "unhealthy", 200), "stopped done failed pending"},
		"lost after the soak": {trouble(1, "lost", 200), "stopped done failed pending"},
		"a lost control node": {trouble(0, "lost", 200), "running done done pending"},
		"a refusal of the running image": {func(s *site) {
			s.r.Nodes[1] = &Step{Name: "n0001", Phase: Restarting, Order: "1"}
			s.Nodes["n0001"].ImageDigest = "new"
			s.Nodes["n0001"].Program.Failed = "1"
		}, "stopped pending failed pending"},
		"an undo":                               {undo, "running draining pending pending"},
		"an undo after the state version rose":  {func(s *site) { undo(s); s.StateVersion++ }, "running skipped draining draining"},
		"an undo without a previous image":      {func(s *site) { undo(s); s.Nodes["n0001"].Program.Reverts = false }, "running draining skipped pending"},
		"a target that is older than the state": {func(s *site) { s.StateVersion++ }, "done skipped skipped skipped"},
		"a sleeping node":                       {func(s *site) { s.Nodes["n0001"].State = "asleep" }, "running draining offline pending"},
		"an endangered quorum":                  {func(s *site) { s.Away = []string{"other"} }, "running pending draining draining"},
		"the same with a new release":           {func(s *site) { s.Away = []string{"other"}; s.r.Target.StateVersion++ }, "running pending pending pending"},
		"the failed node is removed": {func(s *site) {
			s.r.State, s.r.Nodes[0].Phase = Stopped, Failed
			delete(s.Nodes, "n0000")
		}, "paused skipped pending pending"},
		"a tolerated failure": {func(s *site) { s.r.Limits.MaxFailures = 1; s.r.Nodes[1].Phase = Failed }, "running draining failed pending"},
		"a boot server with the old image": {func(s *site) {
			s.r.Nodes[1] = &Step{Name: "n0001", Phase: Restarting, Order: "1", Netboot: true, BootId: "earlier"}
		}, "stopped pending failed pending"},
	} {
		s := newSite(1, 2, &v1.RolloutLimits{MaxUnavailable: 3})
		s.refresh(func(*Step) bool { return true })
		tc.change(s)
		Decide(s.r, &s.Cluster)
		got := s.r.State
		for _, step := range s.r.Nodes {
			got += " " + step.Phase
		}
		if got != tc.want {
			t.Errorf("%s: the state and the phases are %q, want %q", name, got, tc.want)
		}
	}
}
