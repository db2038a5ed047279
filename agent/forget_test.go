package agent

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/runink/runink/agent/telemetry"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// The agent reports an acknowledgement as forgotten only after its cleanup is complete. If the keeper fails, the
// agent retries without waiting for another desired state.
func TestForgottenIsSentAfterCleanup(t *testing.T) {
	for _, tt := range []struct {
		name         string
		fails        int // number of times that the keeper fails
		sendNewState bool
	}{
		{"no failures", 0, false},
		{"keeper failures are retried", 3, false},
		{"a new state arrives during the retries", 3, true},
	} {
		t.Run(tt.name, func(t *testing.T) { checkForgotten(t, tt.fails, tt.sendNewState) })
	}
}

// nextForgotten returns AcknowledgedTo from the agent's next Forgotten message.
func nextForgotten(t *testing.T, out <-chan *apiv1.AgentMessage) uint64 {
	t.Helper()
	select {
	case m := <-out:
		return m.GetForgotten().GetAcknowledgedTo()
	case <-time.After(2 * time.Minute):
		t.Fatal("timed out waiting for a message from the agent")
		return 0
	}
}

// agentWithFinishedAttempt returns an agent whose attempt id has exited and been reported. ack produces the keeper's
// response to the acknowledgement.
func agentWithFinishedAttempt(t *testing.T, id string, ack func(string) any) *Agent {
	t.Helper()
	a := testAgent(t, fakeKeeper{
		"list": func(string) any {
			return map[string]any{"slices": []keeper.Slice{{ID: id, State: keeper.StateExited, Exit: &keeper.Exit{Reason: keeper.ReasonLost, Code: -1}}}}
		},
		"attach": respondNotFound, "kill": func(string) any { return map[string]any{} }, "ack": ack,
	}.listen(t), fakeNetwork{})
	writeOldRecord(t, a, id)
	if err := a.recover(a.runCtx); err != nil {
		t.Fatal(err)
	}
	<-a.attempts[id].done
	return a
}

// startCleanupLoop runs a session's cleanup loop until the test ends. It returns the session and the messages that
// the session sends.
func startCleanupLoop(t *testing.T, a *Agent) (*session, <-chan *apiv1.AgentMessage) {
	t.Helper()
	out := make(chan *apiv1.AgentMessage, 4)
	s := &session{a: a, stream: chanStream{out: out}, cleanup: make(chan *apiv1.DesiredState, 1)}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := s.cleanupLoop(ctx); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	return s, out
}

func checkForgotten(t *testing.T, fails int, sendNewState bool) {
	const id = "r/s@1"
	a := agentWithFinishedAttempt(t, id, func(string) any {
		if fails > 0 {
			fails--
			return map[string]any{"error": keeperError{Kind: "internal", Why: "a cgroup that does not go away"}}
		}
		return map[string]any{}
	})
	s, out := startCleanupLoop(t, a)
	state := &apiv1.DesiredState{Acknowledged: []*apiv1.SliceKey{{Run: "r", Slice: "s", Epoch: 1}}, AcknowledgedTo: 1}
	s.cleanup <- state
	want := uint64(1)
	if sendNewState {
		newer := proto.CloneOf(state)
		newer.Acknowledged = append(newer.Acknowledged, &apiv1.SliceKey{Run: "r", Slice: "unknown", Epoch: 1})
		want, newer.AcknowledgedTo = 2, 2
		s.cleanup <- newer
	}
	for got := uint64(0); got != want; {
		// The agent may respond to the first state before it sees the second.
		if got = nextForgotten(t, out); got != 1 && got != want {
			t.Fatalf("unexpected AcknowledgedTo %d", got)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.attempts) != 0 {
		t.Errorf("remaining attempts = %v, want none", a.attempts)
	}
}

// If one attempt cannot be cleaned up, the agent still reports the earlier attempts as forgotten. The later attempts
// are reported as soon as the failed cleanup succeeds.
func TestForgottenStopsAtFailedCleanup(t *testing.T) {
	const id = "r/stuck@1"
	unblock := make(chan struct{})
	a := agentWithFinishedAttempt(t, id, func(string) any {
		select {
		case <-unblock:
			return map[string]any{}
		default:
			return map[string]any{"error": keeperError{Kind: "internal", Why: "a cgroup that does not go away"}}
		}
	})
	s, out := startCleanupLoop(t, a)
	keysOf := func(slices ...string) (keys []*apiv1.SliceKey) {
		for _, slice := range slices {
			keys = append(keys, &apiv1.SliceKey{Run: "r", Slice: slice, Epoch: 1})
		}
		return keys
	}
	s.cleanup <- &apiv1.DesiredState{Acknowledged: keysOf("a", "b", "stuck", "c"), AcknowledgedTo: 14}
	if got := nextForgotten(t, out); got != 12 {
		t.Fatalf("AcknowledgedTo is %d, want the position just before the stuck attempt", got)
	}
	// The leader no longer lists the forgotten attempts.
	s.cleanup <- &apiv1.DesiredState{Acknowledged: keysOf("stuck", "c", "d"), AcknowledgedTo: 15}
	close(unblock)
	for got := uint64(0); got != 15; {
		if got = nextForgotten(t, out); got != 14 && got != 15 {
			t.Fatalf("AcknowledgedTo = %d, want 14 or 15", got)
		}
	}
}

// An attempt is not forgotten until its logs count toward the size limit.
func TestForgetRequiresLogRetention(t *testing.T) {
	const id = "r/s@1"
	a := agentWithFinishedAttempt(t, id, func(string) any { return map[string]any{} })
	// Replace the log directory with a regular file.
	logs := filepath.Join(a.cfg.Dir, "logs", url.PathEscape(id))
	if err := os.Rename(logs, logs+".away"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(logs, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if gone, err := a.forget(t.Context(), id); gone || err == nil {
			t.Fatalf("forget returned %t, %v, although the logs are not tracked", gone, err)
		}
	}
	if err := os.Remove(logs); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(logs+".away", logs); err != nil {
		t.Fatal(err)
	}
	if gone, err := a.forget(t.Context(), id); !gone || err != nil {
		t.Fatalf("forget = %t, %v; want true, nil", gone, err)
	}
	if len(a.attempts) != 0 {
		t.Errorf("remaining attempts = %v, want none", a.attempts)
	}
	// The logs are tracked, so they are removed as soon as they exceed the limit.
	a.logs.Configure(1, telemetry.Receiver{})
	next := a.newAttempt("r/next@1", "")
	if err := next.openLogs("h"); err != nil {
		t.Fatal(err)
	}
	if err := a.logs.Retain(next.logs); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(logs); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the logs are not tracked: %v", err)
	}
}
