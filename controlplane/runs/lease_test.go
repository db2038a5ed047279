package runs

import (
	"errors"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/errs"
)

func TestLeaseExpiresAfterLPlusKWithDrift(t *testing.T) {
	tm := DefaultTiming(1)
	if got := tm.LostAfter(); got != 15150*time.Millisecond {
		t.Fatalf("LostAfter = %s, want 15.15s", got)
	}
	l := newLeaseTable(tm)
	if _, err := l.grant("n", "b", "k", false, 0); err != nil {
		t.Fatal(err)
	}
	if err := l.renew("n", "b", 4*time.Second); err != nil {
		t.Fatal(err)
	}
	if g := l.expire(4*time.Second + tm.LostAfter()); len(g) != 0 {
		t.Fatalf("expired while the node may still be alive: %v", g)
	}
	if g := l.expire(4*time.Second + tm.LostAfter() + 1); len(g) != 1 || g[0].node != "n" {
		t.Fatalf("expired leases just after LostAfter = %v, want node n", g)
	}
	if err := l.renew("n", "b", 30*time.Second); !errors.Is(err, errs.Fenced) {
		t.Errorf("renewing an expired lease: got %v, want Fenced", err)
	}
	if _, err := l.grant("n", "b", "k", false, 30*time.Second); !errors.Is(err, errs.Unavailable) {
		t.Errorf("grant before the loss is recorded: got %v, want Unavailable", err)
	}
	if g := l.expire(30 * time.Second); len(g) != 1 {
		t.Errorf("the expired lease was not returned again: %v", g)
	}
	l.remove("n")
	if _, err := l.grant("n", "b2", "k", true, 31*time.Second); err != nil {
		t.Error(err)
	}
	if err := l.renew("n", "b", 32*time.Second); !errors.Is(err, errs.Fenced) {
		t.Errorf("renewing the lease of another boot: got %v, want Fenced", err)
	}
}

// TestNoNodeOutlivesItsLease checks the protocol with two clocks whose rates differ by up to ε, and with arbitrary
// delays and message loss. When the leader declares a node lost, the node's own deadline must have passed. That
// deadline is the send time of the newest acknowledged heartbeat, plus L, plus K for the kill.
func TestNoNodeOutlivesItsLease(t *testing.T) {
	tm := DefaultTiming(1)
	rapid.Check(t, func(t *rapid.T) {
		// Each clock reads rate × true time. The rates are within ε of each other.
		drift := rapid.Float64Range(0, tm.Drift).Draw(t, "rate of the node")
		nodeClock := func(trueTime time.Duration) time.Duration { return time.Duration(float64(trueTime) / (1 + drift)) }
		l := newLeaseTable(tm)
		now := time.Duration(0)
		if _, err := l.grant("n", "b", "k", false, now); err != nil {
			t.Fatal(err)
		}
		// A node runs nothing before its first acknowledgement.
		var deadline time.Duration // on the node's own clock, including K
		for range rapid.IntRange(1, 30).Draw(t, "heartbeats") {
			sent := now
			now += time.Duration(rapid.Int64Range(0, int64(8*time.Second)).Draw(t, "travel"))
			recv := now
			if rapid.IntRange(0, 4).Draw(t, "lost") == 0 {
				continue
			}
			now += time.Duration(rapid.Int64Range(0, int64(20*time.Second)).Draw(t, "check and pause"))
			if rapid.Bool().Draw(t, "look") && len(l.expire(now)) > 0 {
				break
			}
			if l.renew("n", "b", recv) != nil {
				break
			}
			// The acknowledgement may arrive arbitrarily late. The deadline is measured from when the heartbeat was
			// sent.
			deadline = max(deadline, nodeClock(sent)+tm.Lease+tm.Kill)
			now += time.Duration(rapid.Int64Range(0, int64(3*time.Second)).Draw(t, "interval"))
		}
		for len(l.expire(now)) == 0 {
			now += 10 * time.Millisecond
		}
		if alive := nodeClock(now) < deadline; alive {
			t.Fatalf("expired at %s (%s on the node), but the node may be alive until %s", now, nodeClock(now), deadline)
		}
	})
}

// A node name passes to a machine with a different key only when the first machine can no longer run any slice.
func TestOtherMachineWaitsForTheLease(t *testing.T) {
	tm := DefaultTiming(1)
	for _, tt := range []struct {
		name      string
		boot, key string
		busy      bool
		at        time.Duration
		want      error
	}{
		{"same machine, another boot", "b2", "k", true, 5 * time.Second, nil},
		{"another machine, with the boot id of the first", "b", "k2", true, 5 * time.Second, errs.Unavailable},
		{"same boot, another key, nothing placed", "b", "k2", false, 5 * time.Second, nil},
		{"another machine, nothing placed", "b2", "k2", false, 5 * time.Second, nil},
		{"another machine, slices placed", "b2", "k2", true, 5 * time.Second, errs.Unavailable},
		{"at the end of the lease", "b2", "k2", true, tm.LostAfter(), errs.Unavailable},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLeaseTable(tm)
			l.inherit("n", "b", "k", 0)
			if !l.isInherited("n") {
				t.Error("a lease from the previous leadership is not marked as inherited")
			}
			_, err := l.grant("n", tt.boot, tt.key, tt.busy, tt.at)
			if !errors.Is(err, tt.want) {
				t.Fatalf("grant = %v, want %v", err, tt.want)
			}
			if err == nil {
				if l.isInherited("n") {
					t.Error("the lease is still marked as inherited after a session opened")
				}
				return
			}
			// The first machine's lease is unaffected. It expires and is removed, and only then is the second
			// machine accepted.
			if got := l.expire(tm.LostAfter()); len(got) != 0 {
				t.Fatalf("expired too early: %v", got)
			}
			if got := l.expire(tm.LostAfter() + 1); len(got) != 1 || got[0].bootID != "b" {
				t.Fatalf("expired leases = %v, want one for boot b", got)
			}
			if _, err := l.grant("n", tt.boot, tt.key, tt.busy, tm.LostAfter()+1); !errors.Is(err, errs.Unavailable) {
				t.Fatalf("grant before the loss is recorded: got %v, want Unavailable", err)
			}
			l.remove("n")
			if _, err := l.grant("n", tt.boot, tt.key, tt.busy, tm.LostAfter()+2); err != nil {
				t.Fatal(err)
			}
		})
	}
	// A lease with an unknown key, from before keys were recorded, does not block a new session.
	l := newLeaseTable(tm)
	l.inherit("n", "b", "", 0)
	if _, err := l.grant("n", "b2", "k", true, time.Second); err != nil {
		t.Error(err)
	}
}

func TestRefusedSessionRenewsNothing(t *testing.T) {
	tm := DefaultTiming(1)
	l := newLeaseTable(tm)
	l.inherit("n", "b", "k", 0)
	undo, err := l.grant("n", "b2", "k", true, tm.LostAfter())
	if err != nil {
		t.Fatal(err)
	}
	undo()
	if lost := l.expire(tm.LostAfter() + 1); len(lost) != 1 || lost[0].bootID != "b" {
		t.Errorf("expired leases = %v, want that of boot b", lost)
	}
}

func TestLostNodeWithJobsExpiresAgain(t *testing.T) {
	const grace, stall = time.Minute, time.Hour
	tm := DefaultTiming(1)
	l := newLeaseTable(tm)
	l.inherit("n", "b", "k", 0)
	l.expire(tm.LostAfter() + 1)
	l.awaitJobs("n", grace)
	if err := l.renew("n", "b", tm.LostAfter()+2); !errors.Is(err, errs.Fenced) {
		t.Errorf("renew without a new session = %v, want Fenced", err)
	}
	l.extendAll(stall, tm.LostAfter()+stall)
	due := tm.LostAfter() + stall + grace
	if early, lost := l.expire(due), l.expire(due+1); len(early) != 0 || len(lost) != 1 || lost[0].overdue <= grace {
		t.Errorf("expired leases = %v and then %v, want one only after the grace period", early, lost)
	}
}
