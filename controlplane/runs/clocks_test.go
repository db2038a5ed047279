package runs

import (
	"context"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/internal/nodeclock"
)

// tickingClock waits no longer than its test says, and shows what that sets.
type tickingClock struct {
	now  time.Duration
	tick chan time.Time
}

func (c *tickingClock) Now() time.Duration                   { return c.now }
func (c *tickingClock) After(time.Duration) <-chan time.Time { return c.tick }

// A leader whose clock nobody has confirmed takes the middle one of the times that are known to be
// right and were heard lately.
func TestLeaderAsksNodesForTheTime(t *testing.T) {
	clock := &tickingClock{now: time.Hour, tick: make(chan time.Time)}
	heard := make(chan nodeclock.Reading, 1)
	directory := runstest.Directory()
	directory.Nodes = func(model.Reader) ([]model.Member, error) {
		return []model.Member{{Name: "n1", Role: "control+worker"}, {Name: "n3", Role: "worker"}, {Name: "n6", Role: "control+worker"}}, nil
	}
	mgr := New(Config{
		Barn: runstest.New(t).Barn, Directory: directory,
		Clock: clock, Node: "n1", ClusterTime: func(r nodeclock.Reading) { heard <- r },
	})
	tm := &term{m: mgr, ctx: t.Context()}
	mgr.setTerm(tm)
	expect := func(when string, want time.Duration, known bool) {
		t.Helper()
		if got, ok := tm.confirmedClocks(nil); ok != known || (got-want).Abs() > time.Minute {
			t.Errorf("%s it is %s behind, %t", when, got, ok)
		}
	}
	tell := func(node string, ahead time.Duration, knows bool) { mgr.HearClock(node, time.Now().Add(ahead), knows) }
	expect("with no node", 0, false)
	tell("n1", 9*time.Hour, true) // its own
	tell("n2", 9*time.Hour, false)
	expect("with no node that knows the time", 0, false)
	tell("n3", -48*time.Hour, true)
	expect("with one that does", -48*time.Hour, true)
	tell("n4", -48*time.Hour, true)
	tell("n5", 10*365*24*time.Hour, true)
	expect("with one that lies", -48*time.Hour, true)
	if got := mgr.clockAhead("n5").AsDuration(); got < 9*365*24*time.Hour {
		t.Errorf("the one that lies is ahead by %s", got)
	}
	if got := mgr.clockAhead("n9"); got != nil {
		t.Errorf("one that was never heard is ahead by %s", got.AsDuration())
	}

	if got := mgr.beforeOthers(); (got - 48*time.Hour).Abs() > time.Minute {
		t.Errorf("the leader's clock is ahead of most others by %s", got)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- tm.askNodes(ctx) }()
	clock.tick <- time.Time{}
	if r := <-heard; (time.Until(r.Time)+48*time.Hour).Abs() > time.Minute || r.Confirmed {
		t.Errorf("of workers it took %+v", r)
	}
	tell("n6", -24*time.Hour, true)
	clock.tick <- time.Time{}
	if r := <-heard; (time.Until(r.Time)+24*time.Hour).Abs() > time.Minute || !r.Confirmed {
		t.Errorf("of a control node it took %+v", r)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	clock.now += 3 * time.Minute
	expect("when nobody was heard for long", 0, false)
}
