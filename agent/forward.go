package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
)

const (
	// unsentFile stands in the folder of a log of which something may be left to send.
	unsentFile = "unsent"
	// forwardBatch is how many bytes of a log are sent at once; a longer line is sent in pieces.
	forwardBatch = 256 << 10
	forwardEvery = time.Second
)

// unsent is the content of unsentFile: what lines are sent with, and how far each stream was acknowledged. It has to
// survive the agent, and no more: a log is not synced either.
type unsent struct {
	Herd string           `json:"herd"`
	Step string           `json:"step"` // several that run as one are separated by commas
	Sent map[string]int64 `json:"sent"` // guarded by forwarder.mu

	id      string // of the attempt
	streams map[string]*logStream
	log     *slog.Logger
}

// forwarder sends logs to the receiver that the control plane names. Slices write to files, which it reads, so it
// never holds one up.
type forwarder struct {
	mu     sync.Mutex
	to     string             // "": nowhere
	logs   map[string]*unsent // by folder
	totals forwardStats

	wake chan struct{} // a log grows fast, and its oldest segment may be removed soon
}

func (f *forwarder) send(to string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.to = to
}

// forwards has the log of an attempt sent, if there is a receiver and the slice has written something.
func (a *Agent) forwards(t *attempt) error {
	f := &a.forwarder
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.to == "" || f.logs[a.logDir(t.id)] != nil || t.silent() {
		return nil
	}
	if t.herd == "" {
		return nil // the record is damaged: whose log it is, nobody knows
	}
	_, steps, _ := t.key() // the slice's name has to do if the bundle cannot be read any more
	if p, err := t.readPlan(); err == nil {
		steps = strings.Join(p.steps, ",")
	}
	u := &unsent{Herd: t.herd, Step: steps, Sent: map[string]int64{}, id: t.id, streams: t.logs, log: t.log}
	if err := a.saveUnsent(t.id, u); err != nil {
		return err
	}
	f.logs[a.logDir(t.id)] = u
	return nil
}

func (a *Agent) saveUnsent(id string, u *unsent) error {
	data, err := json.Marshal(u)
	if err != nil {
		return err
	}
	file := filepath.Join(a.logDir(id), unsentFile)
	if err := os.WriteFile(file+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// findUnsent goes on with what an earlier agent left.
func (a *Agent) findUnsent() error {
	files, err := filepath.Glob(filepath.Join(a.cfg.Dir, "logs", "*", unsentFile))
	if err != nil {
		return err
	}
	for _, file := range files {
		if lerr := there(a.loadUnsent(file)); !errors.Is(lerr, errs.NotFound) { // else the log made room for newer ones
			err = errors.Join(err, lerr)
		}
	}
	return err
}

func (a *Agent) loadUnsent(file string) error {
	id, err := url.PathUnescape(filepath.Base(filepath.Dir(file)))
	if err != nil {
		return err
	}
	u := &unsent{id: id, streams: map[string]*logStream{}, log: a.cfg.Log.With("slice", id)}
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, u); err != nil { // the node lost its power; then all is sent again
		a.cfg.Log.Warn("how much of a log was sent is not known", "slice", id, "err", err)
	}
	if u.Sent == nil {
		u.Sent = map[string]int64{}
	}
	for _, stream := range []string{"stdout", "stderr"} {
		if u.streams[stream], err = a.logOf(id, stream); err != nil {
			return err
		}
	}
	a.forwarder.mu.Lock()
	defer a.forwarder.mu.Unlock()
	a.forwarder.logs[a.logDir(id)] = u
	return nil
}

// forward sends logs until ctx ends. While the receiver is away, they wait on the disk.
func (a *Agent) forward(ctx context.Context, dial dialFunc) {
	if err := a.findUnsent(); err != nil {
		a.cfg.Log.Error("logs that an earlier agent left may not be sent", "err", err)
	}
	r := &fluentReceiver{within: a.scaled(fluentPatience), dial: dial}
	defer func() { _ = r.close() }() // nothing is under way
	b := newBackoff(a.scaled(time.Second), a.scaled(30*time.Second))
	for {
		more, err := a.forwardAll(ctx, r)
		pause, wake := a.scaled(forwardEvery), a.forwarder.wake
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			a.cfg.Log.Warn("logs are not sent; will try again", "err", err)
			a.forwarder.failed()
			pause, wake = b.delay(), nil
		case more:
			b.reset()
			continue
		default:
			b.reset()
		}
		select {
		case <-time.After(pause):
		case <-wake:
		case <-ctx.Done():
			return
		}
	}
}

// forwardAll sends at most one batch of each stream, so that one slice that writes much holds up no other. more: it
// is worth to come back at once.
func (a *Agent) forwardAll(ctx context.Context, r *fluentReceiver) (more bool, err error) {
	a.mu.Lock()
	live := map[string]*attempt{}
	for id, t := range a.attempts {
		live[id] = t
	}
	a.mu.Unlock()
	for _, t := range live {
		if err := a.forwards(t); err != nil {
			return false, err
		}
	}
	f := &a.forwarder
	f.mu.Lock()
	to := f.to
	logs := maps.Clone(f.logs)
	f.mu.Unlock()
	if to != r.address {
		if err := r.close(); err != nil {
			a.cfg.Log.Warn("the former receiver of logs", "err", err)
		}
		r.address = to
	}
	if to == "" {
		return false, nil
	}
	for _, dir := range slices.Sorted(maps.Keys(logs)) {
		u := logs[dir]
		left := false
		for _, stream := range []string{"stdout", "stderr"} {
			sent, err := a.forwardSome(ctx, r, u, stream, live[u.id] == nil)
			if errors.Is(err, os.ErrNotExist) { // it made room for newer logs
				continue
			}
			if err != nil {
				return false, err
			}
			left = left || sent
		}
		more = more || left
		if left || live[u.id] != nil {
			continue
		}
		f.forget(dir)
		if err := there(os.Remove(filepath.Join(dir, unsentFile))); err != nil {
			return false, err
		}
	}
	return more, nil
}

// forwardSome sends the next lines of a stream, if there are any. ended: nothing is written to it any more.
func (a *Agent) forwardSome(ctx context.Context, r *fluentReceiver, u *unsent, stream string, ended bool) (sent bool, err error) {
	f, l := &a.forwarder, u.streams[stream]
	f.mu.Lock()
	offset := u.Sent[stream]
	f.mu.Unlock()
	text, at, err := l.some(ctx, offset, forwardBatch)
	if err != nil || len(text) == 0 {
		return false, err
	}
	if end := bytes.LastIndexByte(text, '\n') + 1; end > 0 {
		text = text[:end]
	} else if !ended && len(text) < forwardBatch {
		return false, nil // the line goes on
	}
	when, err := l.changed(at)
	if err != nil {
		return false, err
	}
	run, slice, _, err := parseKey(u.id)
	if err != nil {
		return false, err
	}
	e := newLineEncoder([]logField{{"herd", u.Herd}, {"run", run}, {"step", u.Step}, {"slice", slice}, {"node", a.cfg.Node}, {"stream", stream}})
	n, err := r.send(ctx, "runink."+u.Herd, when, e, text)
	if err != nil {
		return false, err
	}
	return true, there(a.saveUnsent(u.id, f.acknowledged(u, stream, at, at+int64(n))))
}
