package barn

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// TestLateAck replaces a leader while a heartbeat acknowledgement is in flight, and then reads from the old leader.
// As a positive control, Raft's own VerifyLeader must accept the late acknowledgement. Barn's check must not.
func TestLateAck(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	for range 5 { // retry, because the positive control works only if everything happens within the old leader's lease
		if lateAck(t) {
			return
		}
	}
	t.Fatal("raft.VerifyLeader never accepted the late acknowledgement, so the test proved nothing")
}

func lateAck(t *testing.T) (controlAccepted bool) {
	c := newCluster(t, 3, 2)
	defer func() {
		c.heal()
		for _, n := range c.nodes {
			n.setGate(nil)
		}
	}()
	old := c.leader(nil)
	mustPropose(t, old.barn(), cmd("put", "k=old"))

	// Delay the responses to the old leader's heartbeats, and block all other messages to it, so that it cannot
	// learn about its successor.
	held, release := make(chan struct{}, 16), make(chan struct{})
	defer func() {
		select {
		case <-release:
		default:
			close(release)
		}
	}()
	var target *node
	for _, n := range c.nodes {
		if n != old {
			target = n
		}
	}
	var open atomic.Bool
	old.setGate(func(_ raft.ServerID, args *raft.AppendEntriesRequest) {
		if open.Load() || len(args.Entries) > 0 || args.PrevLogEntry > 0 {
			return
		}
		select {
		case held <- struct{}{}:
		default:
		}
		<-release
	})
	kick := old.barn().raft.VerifyLeader() // sends both heartbeats immediately
	for range 2 {
		select {
		case <-held:
		case <-time.After(10 * time.Second):
			t.Fatal("timed out waiting for a heartbeat response")
		}
	}
	go func() { _ = kick.Error() }()
	c.isolate(old, false, true)
	transfer := old.barn().raft.LeadershipTransferToServer(raft.ServerID(target.id), raft.ServerAddress(target.id))
	go func() { _ = transfer.Error() }()
	eventually(t, "the successor starts an election", func() bool { return target.barn().raft.State() != raft.Follower })
	c.isolate(old, true, true) // otherwise the responses to its periodic appends would reveal the new term
	eventually(t, "the successor is the leader", target.barn().IsLeader)
	mustPropose(t, target.barn(), cmd("put", "k=new"))

	type read struct {
		v   View
		err error
	}
	got := make(chan read, 1)
	checks := old.barn().Stats().LeaderChecks
	go func() {
		v, err := old.barn().View(t.Context(), Linearizable)
		got <- read{v, err}
	}()
	eventually(t, "the read's leadership check has begun", func() bool { return old.barn().Stats().LeaderChecks > checks })
	// Raft resolves checks in order, so an acknowledgement that confirms the positive control also confirms the
	// read's earlier check.
	control := old.barn().raft.VerifyLeader()
	open.Store(true)
	close(release)
	controlAccepted = control.Error() == nil
	r := <-got
	if r.err == nil {
		val, _ := r.v.Get("k")
		t.Fatalf("a replaced leader served a linearizable read: k = %s", val.Data)
	}
	if errs.KindOf(r.err) != errs.Unavailable {
		t.Fatalf("got %v, want an Unavailable error", r.err)
	}
	return controlAccepted
}

func TestQuorumCountsOnlyLaterAcksOfTheTerm(t *testing.T) {
	voters := func(ids ...raft.ServerID) (s []raft.Server) {
		for _, id := range ids {
			s = append(s, raft.Server{ID: id, Suffrage: raft.Voter})
		}
		return s
	}
	now := time.Now()
	before, after := now.Add(-time.Second), now.Add(time.Second)
	for _, tc := range []struct {
		name    string
		servers []raft.Server
		acks    map[raft.ServerID]ack
		want    bool
	}{
		{"sole voter", voters("a"), nil, true},
		{"one of three", voters("a", "b", "c"), nil, false},
		{"two of three", voters("a", "b", "c"), map[raft.ServerID]ack{"b": {term: 5, sent: after}}, true},
		{"sent before", voters("a", "b", "c"), map[raft.ServerID]ack{"b": {term: 5, sent: before}, "c": {term: 5, sent: now}}, false},
		{"earlier term", voters("a", "b", "c"), map[raft.ServerID]ack{"b": {term: 4, sent: after}}, false},
		{"two of four", voters("a", "b", "c", "d"), map[raft.ServerID]ack{"b": {term: 5, sent: after}}, false},
		{"removed member", voters("a", "b", "c"), map[raft.ServerID]ack{"x": {term: 5, sent: after}}, false},
		{
			"a nonvoter",
			append(voters("a", "b", "c"), raft.Server{ID: "n", Suffrage: raft.Nonvoter}),
			map[raft.ServerID]ack{"n": {term: 5, sent: after}},
			false,
		},
		{"self has no vote", voters("b", "c"), map[raft.ServerID]ack{"b": {term: 5, sent: after}}, false},
		{"no servers", nil, nil, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tr := newAckTransport(nil)
			for id, a := range tc.acks {
				tr.record(id, a, true)
			}
			if got, _ := tr.hasQuorum(tc.servers, "a", 5, now); got != tc.want {
				t.Errorf("hasQuorum = %v, want %v", got, tc.want)
			}
		})
	}
}
