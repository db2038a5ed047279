package agent

import (
	"net/netip"
	"slices"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/netpol"
)

// setPeers makes the network policy follow the changing set of a run's coordinator and workers. It saves the set,
// so that the next agent neither cuts off the newer workers nor readmits the earlier ones.
func (t *attempt) setPeers(assignment *apiv1.SliceAssignment) error {
	peers := workload.PeersOf(assignment)
	if peers == nil || t.finished() {
		return nil
	}
	t.peersMu.Lock()
	defer t.peersMu.Unlock()
	old := t.Record().Peers
	if old != nil && slices.Equal(old.Addresses, peers.Addresses) && slices.Equal(old.Workers, peers.Workers) {
		return nil
	}
	link, _, err := t.Link(assignment)
	if err != nil {
		return err
	}
	if err := t.a.cfg.Network.AddSlice(t.policy(assignment, link, peers)); err != nil {
		return err
	}
	if err := t.Update(func(r *workload.Record) { r.Peers = peers }); err != nil {
		t.log.Warn("failed to save attempt record", "err", err)
	}
	t.a.direct.Recheck(link.Address)
	return nil
}

// peerEdges allows connections in both directions between a slice and each of its peers. peers may be nil.
func peerEdges(self netip.Addr, peers *workload.Peers) (edges []netpol.Edge) {
	if peers == nil {
		return nil
	}
	for b := range slices.Chunk(peers.Addresses, 16) {
		if peer, ok := netip.AddrFromSlice(b); ok && peer.Is6() && peer != self {
			edges = append(edges, netpol.Edge{Producer: self, Consumer: peer}, netpol.Edge{Producer: peer, Consumer: self})
		}
	}
	return edges
}

// tasksOf returns a coordinator's latest report, or nil.
func tasksOf(r *workload.Record) *slicechan.Tasks {
	switch {
	case r.Done != nil && r.Done.Tasks != nil:
		return r.Done.Tasks
	case r.Progress != nil:
		return r.Progress.Tasks
	}
	return nil
}

// sameDemand reports whether two reports ask for the same workers. Either may be nil.
func sameDemand(a, b *slicechan.Tasks) bool {
	return a == b || a != nil && b != nil && a.Want == b.Want && slices.Equal(a.Idle, b.Idle) && slices.Equal(a.Release, b.Release)
}

func taskReport(t *slicechan.Tasks) *apiv1.TaskReport {
	if t == nil {
		return nil
	}
	out := &apiv1.TaskReport{Want: int32(min(max(t.Want, 0), slicechan.MaxWorkers)), Idle: t.Idle}
	for _, p := range t.Release {
		out.Release = append(out.Release, &apiv1.SliceKey{Slice: p.Slice, Epoch: p.Epoch})
	}
	for _, s := range t.Stages[max(0, len(t.Stages)-slicechan.MaxStages):] {
		out.Stages = append(out.Stages, &apiv1.Stage{
			Number: int32(s.Number), Name: s.Name, Choice: s.Choice,
			Tasks: int32(s.Tasks), Done: int32(s.Done), Running: int32(s.Running), Retries: int32(s.Retries), Speculative: int32(s.Speculative),
			Saved: int32(s.Saved), Adopted: int32(s.Adopted),
			ShuffledBytes: s.ShuffledBytes, RemoteBytes: s.RemoteBytes, SpilledBytes: s.SpilledBytes,
			StartMillis: s.StartMillis, EndMillis: s.EndMillis, MeanTaskMicros: s.MeanTaskMicros, MaxTaskMicros: s.MaxTaskMicros,
		})
	}
	for _, s := range t.Slices[:min(len(t.Slices), slicechan.MaxStages)] {
		out.Slices = append(out.Slices, &apiv1.SliceWork{Slice: s.Slice, Tasks: int32(s.Tasks), BusyMicros: s.BusyMicros, RepeatedMicros: s.RepeatedMicros})
	}
	return out
}
