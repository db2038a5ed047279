package telemetry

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
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/keeper"
)

const (
	// forwardStateFile exists in the directory of each log that may still have data to forward.
	forwardStateFile = "unsent"
	// forwardBatch is the maximum number of log bytes sent in one batch. A longer line is split.
	forwardBatch    = 256 << 10
	forwardInterval = time.Second
)

// forwardState is the content of forwardStateFile: the fields attached to each line, and the acknowledged offset of
// each stream. Like the logs, the file is not synced to disk, because it only has to survive an agent restart.
type forwardState struct {
	Herd string           `json:"herd"`
	Step string           `json:"step"` // comma-separated if several steps are fused
	Sent map[string]int64 `json:"sent"` // guarded by forwarder.mu

	id      string // attempt ID
	streams map[string]*logStream
	log     *slog.Logger
}

// forwarder sends logs to the receiver that the control plane configures. It reads the log files on disk, so it
// never blocks a slice.
type forwarder struct {
	mu       sync.Mutex
	receiver Receiver
	logs     map[string]*forwardState // by log directory
	totals   forwardStats

	wake chan struct{} // signalled when a log rotates, because its oldest segment may soon be removed
}

func (f *forwarder) setReceiver(receiver Receiver) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.receiver = receiver
}

// StartForwarding registers an attempt's log for forwarding, if a receiver is configured and the slice has written
// anything.
func (ls *Logs) StartForwarding(t *SliceLog) error {
	f := &ls.forwarder
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.receiver.Address == "" || f.logs[ls.logDir(t.id)] != nil || t.Empty() {
		return nil
	}
	if t.herd == "" {
		return nil // the record is corrupt, so the log's owner is unknown
	}
	state := &forwardState{Herd: t.herd, Step: strings.Join(t.steps(), ","), Sent: map[string]int64{}, id: t.id, streams: t.streams, log: t.log}
	if err := ls.saveForwardState(t.id, state); err != nil {
		return err
	}
	f.logs[ls.logDir(t.id)] = state
	return nil
}

func (ls *Logs) saveForwardState(id string, state *forwardState) error {
	data, err := json.Marshal(state)
	if err != nil {
		return err
	}
	file := filepath.Join(ls.logDir(id), forwardStateFile)
	if err := os.WriteFile(file+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// resumeForwarding loads the forwarding state that a previous agent left behind.
func (ls *Logs) resumeForwarding() error {
	files, err := filepath.Glob(filepath.Join(ls.cfg.Dir, "logs", "*", forwardStateFile))
	if err != nil {
		return err
	}
	for _, file := range files {
		if lerr := statedisk.IgnoreNotExist(ls.loadForwardState(file)); !errors.Is(lerr, errs.NotFound) { // NotFound means that the log was evicted
			err = errors.Join(err, lerr)
		}
	}
	return err
}

func (ls *Logs) loadForwardState(file string) error {
	id, err := url.PathUnescape(filepath.Base(filepath.Dir(file)))
	if err != nil {
		return err
	}
	state := &forwardState{id: id, streams: map[string]*logStream{}, log: ls.cfg.Log.With("slice", id)}
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, state); err != nil { // possible after a power cut; the whole log is then resent
		ls.cfg.Log.Warn("cannot read log forwarding state; resending the log from the start", "slice", id, "err", err)
	}
	mapsx.Init(&state.Sent)
	for _, stream := range []string{"stdout", "stderr"} {
		if state.streams[stream], err = ls.findLog(id, stream); err != nil {
			return err
		}
	}
	ls.forwarder.mu.Lock()
	defer ls.forwarder.mu.Unlock()
	ls.forwarder.logs[ls.logDir(id)] = state
	return nil
}

// forwardLogs forwards logs until ctx is done. While the receiver is unavailable, the logs stay on disk.
func (ls *Logs) forwardLogs(ctx context.Context, dial dialFunc) {
	if err := ls.resumeForwarding(); err != nil {
		ls.cfg.Log.Error("failed to resume log forwarding; logs from a previous agent may not be forwarded", "err", err)
	}
	r := &fluentClient{timeout: ls.cfg.Node.Scaled(fluentTimeout), dial: dial}
	defer func() { _ = r.close() }() // no batch is in flight
	b := retry.Jittered(ls.cfg.Node.Scaled(time.Second), ls.cfg.Node.Scaled(30*time.Second))
	for {
		more, err := ls.forwardAll(ctx, r)
		delay, wake := ls.cfg.Node.Scaled(forwardInterval), ls.forwarder.wake
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			ls.cfg.Log.Warn("failed to forward logs; will retry", "err", err)
			ls.forwarder.countError()
			delay, wake = b.Next(), nil
		case more:
			b.Reset()
			continue
		default:
			b.Reset()
		}
		select {
		case <-time.After(delay):
		case <-wake:
		case <-ctx.Done():
			return
		}
	}
}

// forwardAll sends at most one batch from each stream, so that a verbose slice cannot starve the others. If more is
// true, the caller should call it again immediately.
func (ls *Logs) forwardAll(ctx context.Context, r *fluentClient) (more bool, err error) {
	live := ls.cfg.Attempts.All()
	for _, t := range live {
		if err := ls.StartForwarding(t); err != nil {
			return false, err
		}
	}
	f := &ls.forwarder
	f.mu.Lock()
	receiver := f.receiver
	logs := maps.Clone(f.logs)
	f.mu.Unlock()
	if receiver != r.receiver {
		if err := r.close(); err != nil {
			ls.cfg.Log.Warn("failed to close the connection to the previous log receiver", "err", err)
		}
		r.receiver = receiver
	}
	if receiver.Address == "" {
		return false, nil
	}
	for dir, state := range mapsx.Sorted(logs) {
		sentAny := false
		for _, stream := range []string{"stdout", "stderr"} {
			sent, err := ls.forwardStream(ctx, r, state, stream, live[state.id] == nil)
			if errors.Is(err, os.ErrNotExist) { // the log was evicted
				continue
			}
			if err != nil {
				return false, err
			}
			sentAny = sentAny || sent
		}
		more = more || sentAny
		if sentAny || live[state.id] != nil {
			continue
		}
		f.forget(dir)
		if err := statedisk.IgnoreNotExist(os.Remove(filepath.Join(dir, forwardStateFile))); err != nil {
			return false, err
		}
	}
	return more, nil
}

// forwardStream sends the next batch of lines from a stream, if there is one. ended means that nothing more will be
// written to the stream.
func (ls *Logs) forwardStream(ctx context.Context, r *fluentClient, state *forwardState, stream string, ended bool) (sent bool, err error) {
	f, l := &ls.forwarder, state.streams[stream]
	f.mu.Lock()
	offset := state.Sent[stream]
	f.mu.Unlock()
	text, start, err := l.readUpTo(ctx, offset, forwardBatch)
	if err != nil || len(text) == 0 {
		return false, err
	}
	if end := bytes.LastIndexByte(text, '\n') + 1; end > 0 {
		text = text[:end]
	} else if !ended && len(text) < forwardBatch {
		return false, nil // wait for the rest of the line
	}
	timestamp, err := l.modTime(start)
	if err != nil {
		return false, err
	}
	run, slice, _, err := keeper.ParseKey(state.id)
	if err != nil {
		return false, err
	}
	e := newLineEncoder([]logField{{"herd", state.Herd}, {"run", run}, {"step", state.Step}, {"slice", slice}, {"node", ls.cfg.Node.Name()}, {"stream", stream}})
	n, err := r.send(ctx, "runink."+state.Herd, timestamp, e, text)
	if err != nil {
		return false, err
	}
	return true, statedisk.IgnoreNotExist(ls.saveForwardState(state.id, f.recordAck(state, stream, start, start+int64(n))))
}
