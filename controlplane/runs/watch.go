package runs

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/wake"
)

// watchInterval is the minimum time between Watch updates. An update that reports a new run phase is not delayed.
const watchInterval = 100 * time.Millisecond

// Watch sends the run's current state and then every change, and returns nil after sending the final state. The
// first time the run enters a phase, the update is sent immediately. All other updates are sent at most once per
// watchInterval. These include changes to regions and slices, and a return to an earlier phase.
//
// The Run message is built only when it is about to be sent. Building it is expensive for a run with many slices,
// and a large run changes constantly.
func (m *Manager) Watch(ctx context.Context, id string, send func(*apiv1.Run) error) error {
	const op = "watch run"
	t, err := m.currentTerm(op)
	if err != nil {
		return err
	}
	changed, stop := t.watchers.add(id) // subscribe before the first read, so that no change is missed
	defer stop()
	sentPhases := map[string]bool{} // phases already sent
	var lastSent time.Time
	var sentReason string // as last sent
	var reasonsChanged <-chan struct{}
	var blocks []*apiv1.RunBlock
	for dirty := true; ; {
		if reasonsChanged == nil {
			var summary string
			summary, reasonsChanged = t.placement.Summary(id)
			dirty = dirty || summary != "" && summary != sentReason
		}
		v, err := m.localView(ctx)
		if err != nil {
			return err
		}
		delay := watchInterval - time.Since(lastSent)
		if val, ok := v.Get(model.StatePrefix + id); dirty && delay <= 0 || ok && !sentPhases[phaseOf(val.Data)] {
			run, err := m.get(v, id)
			if err != nil {
				return err
			}
			if len(sentPhases) == 0 {
				blocks = m.graph(ctx, run.BundleDigest)
			}
			run.Blocks = blocks
			if err := send(run); err != nil {
				return err
			}
			sentPhases[run.State], lastSent, sentReason, dirty = true, time.Now(), run.Reason, false
			if isFinal(run.State) {
				return nil
			}
			reasonsChanged = nil // the reasons may have changed since they were sent
			continue
		}
		var delayElapsed <-chan time.Time
		if dirty {
			delayElapsed = time.After(delay)
		}
		select {
		case <-changed:
			dirty = true
		case <-reasonsChanged:
			reasonsChanged = nil
		case <-delayElapsed:
		case <-ctx.Done():
			return ctx.Err()
		case <-t.ctx.Done():
			return errs.E(errs.Unavailable, op, "this control node is no longer the leader").WithHint("try again")
		}
	}
}

func isFinal(state string) bool {
	s := model.State{Phase: state}
	return s.Final()
}

// phaseOf returns the phase of an encoded State, or "" if it has none.
func phaseOf(state []byte) string {
	// Fast path: the phase is the first field and needs no escaping. Full decoding is needed only for a State that
	// was written by a different release.
	if rest, ok := bytes.CutPrefix(state, []byte(`{"phase":"`)); ok {
		if phase, _, ok := bytes.Cut(rest, []byte{'"'}); ok && !bytes.ContainsRune(phase, '\\') {
			return string(phase)
		}
	}
	var s struct {
		Phase string `json:"phase"`
	}
	if json.Unmarshal(state, &s) != nil {
		return "" // the next reader of the full state reports the error
	}
	return s.Phase
}

// watchers tracks the Watch calls of each run. They are notified by term.observe. If each call had its own Barn
// watch instead, every call would wake up for every change to any run.
type watchers struct {
	mu    sync.Mutex
	byRun map[string][]chan struct{} // by run
}

// add subscribes to a run until stop is called. Every write after add is signalled on changed, which coalesces any
// number of changes into one notification.
func (w *watchers) add(run string) (changed <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	mapsx.Set(&w.byRun, run, append(w.byRun[run], c))
	return c, func() { w.remove(run, c) }
}

func (w *watchers) remove(run string, c chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var remaining []chan struct{}
	for _, o := range w.byRun[run] {
		if o != c {
			remaining = append(remaining, o)
		}
	}
	w.byRun[run] = remaining
	if len(remaining) == 0 {
		delete(w.byRun, run)
	}
}

// notify wakes the watchers of a run.
func (w *watchers) notify(run string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.byRun[run] {
		wake.Up(c)
	}
}

// notifyAll wakes all watchers. It is used when events may have been missed.
func (w *watchers) notifyAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, all := range w.byRun {
		for _, c := range all {
			wake.Up(c)
		}
	}
}

// changedRun returns the run whose state or slice an event changes.
func changedRun(e barn.Event) (run string, ok bool) {
	if run, ok = strings.CutPrefix(e.Key, model.StatePrefix); ok {
		return run, true
	}
	if run, ok = strings.CutPrefix(e.Key, model.SlicePrefix); ok {
		run, _, ok = strings.Cut(run, "/")
	}
	return run, ok
}
