package telemetry

import (
	"context"
	"log/slog"
	"net/url"
	"path/filepath"

	"github.com/runink/runink/internal/egress"
)

// LiveLogs gives access to the logs of the agent's current attempts, including those that have exited but are not
// forgotten yet. Its methods must be safe for concurrent use.
type LiveLogs interface {
	// Find returns the log of an attempt, or nil.
	Find(id string) *SliceLog
	// All returns a snapshot of all logs, by attempt ID.
	All() map[string]*SliceLog
}

// LogsConfig configures NewLogs.
type LogsConfig struct {
	Node     Node
	Dir      string // the agent's state directory
	Attempts LiveLogs
	Relay    *egress.Relay // reaches the receiver if the node has no route to the outside; optional
	Log      *slog.Logger
}

// Logs manages the logs of the slices on a node. Its methods are safe for concurrent use.
type Logs struct {
	cfg        LogsConfig
	retention  logRetention
	logUploads uploadQueue
	forwarder  forwarder
}

// NewLogs returns the logs in cfg.Dir. The caller must run Store and Forward, once each.
func NewLogs(cfg LogsConfig) *Logs {
	return &Logs{
		cfg: cfg, logUploads: uploadQueue{wake: make(chan struct{}, 1)},
		forwarder: forwarder{logs: map[string]*forwardState{}, wake: make(chan struct{}, 1)},
	}
}

// Configure applies the leader's settings: the size limit for the logs of finished slices (0 for the default), and the
// receiver that logs are forwarded to.
func (ls *Logs) Configure(limit int64, receiver Receiver) {
	ls.retention.setLimit(limit)
	ls.forwarder.setReceiver(receiver)
}

// Forward forwards logs to the configured receiver until ctx is done.
func (ls *Logs) Forward(ctx context.Context) { ls.forwardLogs(ctx, ls.dialReceiver) }

// Open prepares an attempt's log for capture. steps returns the names of the slice's steps, and is called only if the
// log is forwarded.
func (ls *Logs) Open(t Attempt, herd string, steps func() []string) (*SliceLog, error) {
	streams, err := openLogs(ls.logDir(t.ID()))
	if err != nil {
		return nil, err
	}
	for _, l := range streams {
		l.herd, l.rotated = herd, ls.forwarder.wake
	}
	return &SliceLog{id: t.ID(), herd: herd, steps: steps, streams: streams, log: t.Log()}, nil
}

// Retain counts the log of a finished attempt toward the size limit, and queues it to be stored with its run. The
// attempt's directory must already be removed. After an error, Retain can be called again.
func (ls *Logs) Retain(t *SliceLog) error {
	if err := ls.retention.put(ls, ls.logDir(t.id)); err != nil {
		return err
	}
	if !t.Empty() {
		ls.logUploads.add(t.id)
	}
	return nil
}

func (ls *Logs) logDir(id string) string {
	return filepath.Join(ls.cfg.Dir, "logs", url.PathEscape(id))
}
