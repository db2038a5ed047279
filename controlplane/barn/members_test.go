package barn

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn/simdisk"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

func ids(ms []Member) (s string) {
	for _, m := range ms {
		role := "voter"
		if !m.Voter {
			role = "nonvoter"
		}
		s += fmt.Sprintf("%s:%s ", m.ID, role)
	}
	return s
}

// join starts an additional replica that does not belong to a group yet.
func (c *cluster) join(id string) *node {
	n := &node{c: c, id: id, disk: simdisk.New()}
	c.mu.Lock()
	c.nodes = append(c.nodes, n)
	c.mu.Unlock()
	n.start()
	return n
}

func TestMembership(t *testing.T) {
	c := newCluster(t, 1, testScale)
	ctx := t.Context()
	l := c.leader(nil)
	b := l.barn()
	for i := range 100 {
		mustPropose(t, b, cmd("put", fmt.Sprintf("k%d=1", i)))
	}
	n2, n3 := c.join("n2"), c.join("n3")
	for _, n := range []*node{n2, n3} {
		if err := b.AddNonvoter(ctx, n.id, n.id); err != nil {
			t.Fatal(err)
		}
		if err := b.AddNonvoter(ctx, n.id, n.id); err != nil {
			t.Errorf("adding %s again: %v", n.id, err)
		}
	}
	if got := ids(b.Members()); got != "n1:voter n2:nonvoter n3:nonvoter " {
		t.Fatalf("members = %s, want voter n1 and nonvoters n2 and n3", got)
	}
	for _, n := range []*node{n2, n3} {
		if err := b.Promote(ctx, n.id); err != nil {
			t.Fatal(err)
		}
		if lastIndex := n.barn().raft.LastIndex(); lastIndex < 100 {
			t.Errorf("%s was promoted at index %d, before it had caught up", n.id, lastIndex)
		}
	}
	if err := b.AddNonvoter(ctx, "n2", "n2"); err != nil {
		t.Errorf("adding a voter again: %v", err)
	}
	if got := ids(b.Members()); got != "n1:voter n2:voter n3:voter " {
		t.Fatalf("members = %s, want voters n1, n2 and n3", got)
	}
	requireConverged(t, c)

	// A follower's errors identify the leader.
	eventually(t, "n2 knows the leader", func() bool { id := n2.barn().Leader(); return id == "n1" })
	for op, err := range map[string]error{
		"add":      n2.barn().AddNonvoter(ctx, "n9", "n9"),
		"promote":  errOf(n2.barn().Propose(ctx, cmd("put", "a=1"))),
		"verify":   n2.barn().VerifyLeader(ctx),
		"remove":   n2.barn().RemoveMember(ctx, "n3"),
		"transfer": n2.barn().TransferLeadership(ctx, ""),
	} {
		nl, ok := errors.AsType[*NotLeaderError](err)
		if !ok || nl.LeaderID != "n1" || !errors.Is(err, errs.Unavailable) {
			t.Errorf("%s on a follower: got %v, want Unavailable with a NotLeaderError for n1", op, err)
		}
	}

	if err := b.TransferLeadership(ctx, "n2"); err != nil {
		t.Fatal(err)
	}
	if b.IsLeader() {
		t.Error("n1 still believes that it is the leader")
	}
	waitLeadership(t, n2.barn())
	if err := n2.barn().RemoveMember(ctx, "n1"); err != nil {
		t.Fatal(err)
	}
	if err := n2.barn().RemoveMember(ctx, "n1"); err != nil {
		t.Errorf("removing again: %v", err)
	}
	if got := ids(n2.barn().Members()); got != "n2:voter n3:voter " {
		t.Errorf("members = %s, want voters n2 and n3", got)
	}
	mustPropose(t, n2.barn(), cmd("put", "after=1"))
}

func errOf[T any](_ T, err error) error { return err }

// A cancelled leadership is not current. trackElections cancels the context before it clears the leadership.
func TestCancelledLeadershipIsNotCurrent(t *testing.T) {
	l := newLeader("n1", nil, 1, nil)
	ctx, end := context.WithCancel(t.Context())
	l.set(&Leadership{Term: 1, ctx: ctx}, end)
	if active, _ := l.current(); active == nil {
		t.Fatal("no leadership was set")
	}
	end()
	active, changed := l.current()
	if active != nil {
		t.Error("a cancelled leadership is reported as current")
	}
	l.set(nil, nil)
	<-changed
}

// When the leader removes itself, the remaining replicas continue.
func TestLeaderRemovesItself(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, testScale)
	l := c.leader(nil)
	leadership := waitLeadership(t, l.barn())
	if err := l.barn().RemoveMember(t.Context(), l.id); err != nil {
		t.Fatal(err)
	}
	<-leadership.Context().Done()
	mustPropose(t, c.leader(l).barn(), cmd("put", "a=1"))
}

func TestPromoteWaitsForTheLog(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 1, testScale)
	b := c.leader(nil).barn()
	mustPropose(t, b, cmd("put", "a=1"))
	if err := b.AddNonvoter(t.Context(), "n2", "n2"); err != nil { // n2 is not running
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := b.Promote(ctx, "n2"); !errors.Is(err, errs.Timeout) {
		t.Errorf("promoting a replica that is not running: got %v, want Timeout", err)
	}
	if err := b.Promote(t.Context(), "n9"); !errors.Is(err, errs.NotFound) {
		t.Errorf("promoting an unknown replica: got %v, want NotFound", err)
	}
	mustPropose(t, b, cmd("put", "a=2")) // the sole voter is still a majority
}

func TestBootstrapOnce(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	b := open(t, testConfig(t, "n1", dir))
	if got := b.Members(); len(got) != 0 {
		t.Fatalf("a new replica has members: %v", got)
	}
	if err := b.Bootstrap([]Member{{ID: "n2", Addr: "n2"}}); !errors.Is(err, errs.Invalid) {
		t.Errorf("bootstrap without this replica: got %v, want Invalid", err)
	}
	if err := b.Bootstrap([]Member{{ID: "n1", Addr: "n1"}}); err != nil {
		t.Fatal(err)
	}
	waitLeadership(t, b)
	if err := b.Bootstrap([]Member{{ID: "n1", Addr: "n1"}}); !errors.Is(err, errs.Conflict) || errs.HintOf(err) == "" {
		t.Errorf("second bootstrap: got %v, want Conflict with a hint", err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, testConfig(t, "n1", dir))
	if err := b.Bootstrap([]Member{{ID: "n1", Addr: "n1"}}); !errors.Is(err, errs.Conflict) {
		t.Errorf("bootstrap after a restart: got %v, want Conflict", err)
	}
	waitLeadership(t, b)
}

func TestLeadershipEndsWithIsolation(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, testScale)
	l := c.leader(nil)
	first := waitLeadership(t, l.barn())
	c.isolate(l, true, true)
	<-first.Context().Done()
	if l.barn().IsLeader() {
		t.Error("an isolated leader still believes that it is the leader")
	}
	successor := c.leader(l)
	second := waitLeadership(t, successor.barn())
	if second.Term <= first.Term {
		t.Errorf("the new term %d is not greater than the old term %d", second.Term, first.Term)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := l.barn().View(ctx, Linearizable); err == nil {
		t.Error("an isolated replica served a linearizable read")
	}
	if _, err := l.barn().View(ctx, Stale); err != nil {
		t.Errorf("stale read failed: %v", err)
	}
	c.heal()
	requireConverged(t, c)
}

func TestOpenRejectsBadConfig(t *testing.T) {
	good := testConfig(t, "n1", t.TempDir())
	for field, invalidate := range map[string]func(*Config){
		"id":         func(c *Config) { c.ID = "" },
		"dir":        func(c *Config) { c.Dir = "" },
		"registry":   func(c *Config) { c.Registry = nil },
		"time_scale": func(c *Config) { c.TimeScale = -1 },
		"transport":  func(c *Config) { c.Transport = Transport{Listen: "127.0.0.1:0"} },
	} {
		c := good
		invalidate(&c)
		_, err := Open(t.Context(), c)
		e, ok := errors.AsType[*errs.Error](err)
		if !ok || e.Kind != errs.Invalid || e.Field != field {
			t.Errorf("invalid %s: got %v, want Invalid with that field", field, err)
		}
	}
}

func TestProposeErrors(t *testing.T) {
	b := openSingle(t, testConfig(t, "n1", t.TempDir()))
	if _, err := b.Propose(t.Context(), cmd("nobody.knows", "")); !errors.Is(err, errs.Unimplemented) {
		t.Errorf("unknown kind: got %v, want Unimplemented", err)
	}
	big := cmd("put", "")
	big.Payload = make([]byte, MaxEntry)
	if _, err := b.Propose(t.Context(), big); !errors.Is(err, errs.Invalid) || errs.HintOf(err) == "" {
		t.Errorf("oversized command: got %v, want Invalid with a hint", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := b.Propose(ctx, cmd("put", "a=1")); !errors.Is(err, errs.Timeout) || errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("cancelled context: got %v, want Timeout with a known outcome", err)
	}
	if got := get(t, b, "a", Linearizable); got != "(absent)" {
		t.Errorf("a = %s, want it absent", got)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Propose(t.Context(), cmd("put", "a=1")); !errors.Is(err, ErrClosed) {
		t.Errorf("propose after Close: got %v, want ErrClosed", err)
	}
	if _, err := b.View(t.Context(), Stale); !errors.Is(err, ErrClosed) {
		t.Errorf("read after Close: got %v, want ErrClosed", err)
	}
}

// A write that cannot be committed reports an unknown outcome. A later retry with the same request ID applies it
// exactly once.
func TestLostMajority(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, testScale)
	l := c.leader(nil)
	mustPropose(t, l.barn(), cmd("put", "a=0"))
	rng := rand.New(rand.NewPCG(3, 3))
	for _, n := range c.nodes {
		if n != l {
			n.crash(rng)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	add := withID(cmd("add", "n"), "p", "1")
	_, err := l.barn().Propose(ctx, add)
	if !errors.Is(err, ErrUnknownOutcome) && !errors.Is(err, errs.Unavailable) {
		t.Fatalf("Propose without a majority: got %v, want ErrUnknownOutcome or Unavailable", err)
	}
	for _, n := range c.nodes {
		if n != l {
			n.start()
		}
	}
	if r := mustPropose(t, c.leader(nil).barn(), add); string(r.Data) != "1" {
		t.Errorf("the command was applied %s times, want once", r.Data)
	}
	requireConverged(t, c)
}

// A replica that bootstraps its group right after starting is elected only once, and stays the leader.
func TestBootstrapElectsOnce(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for i := range 5 {
		b := openSingle(t, testConfig(t, "n1", t.TempDir()))
		if term := b.Stats().Term; term != 2 {
			t.Fatalf("bootstrap %d: got term %d, want 2", i, term)
		}
	}
}
