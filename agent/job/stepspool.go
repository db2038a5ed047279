package job

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const (
	// spoolFile, in an attempt's directory, has the step records that no leader has accepted yet, one per line.
	spoolFile = "steps.jsonl"
	// maxSpoolBytes holds more steps than the accounting stores for one job.
	maxSpoolBytes = 32 << 20
	// recordTimeout is how long a step waits for the leader before its record is spooled. srun itself gives up after
	// cmdline.RetryNoticeDelay, whatever the time scale.
	recordTimeout = 3 * time.Second
	// spoolInterval is how often a running job's spool is checked.
	spoolInterval = 10 * time.Second
)

// stepSpool keeps a job's step records on the node during an outage, so that steps neither wait for a leader nor go
// missing from the accounting. Records reach the leader in order. Sending one twice is harmless.
type stepSpool struct {
	mu   sync.Mutex // guards the file
	sent int64      // bytes of the file that need not be sent again
}

// RecordStep passes a step's record to the leader, or to its job's spool.
func (p jobProxy) RecordStep(ctx context.Context, req *apiv1.RecordStepRequest) (*apiv1.RecordStepResponse, error) {
	req.CallerUid = callerUID(ctx)
	for _, t := range p.runner.deps.Jobs() {
		if r := t.launchRecord(); r != nil && r.ID == req.Id && r.UID == req.CallerUid && t.process.Load() != nil {
			return withStatus(&apiv1.RecordStepResponse{}, t.recordStep(ctx, req))
		}
	}
	if !p.runner.node.Connected() { // A new agent may not have adopted the job yet, so let the caller try again.
		return nil, apiclient.Status(errNoLeader(), nil)
	}
	return withStatus(p.leader.RecordStep(ctx, req))
}

func errNoLeader() error { return errs.E(errs.Unavailable, "", "the node has no leader") }

func (t *Job) spoolPath() string { return filepath.Join(t.Dir(), spoolFile) }

func (t *Job) recordStep(ctx context.Context, req *apiv1.RecordStepRequest) error {
	if _, err := os.Stat(t.spoolPath()); err != nil {
		if err := t.sendStep(ctx, req); !workload.IsOutage(err) {
			return err
		}
	}
	line, err := protojson.Marshal(req)
	if err != nil {
		return err
	}
	t.spool.mu.Lock()
	defer t.spool.mu.Unlock()
	f, err := os.OpenFile(t.spoolPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil && size > maxSpoolBytes {
		err = errs.E(errs.Exhausted, "", "the node keeps at most %d MiB of a job's steps during an outage", maxSpoolBytes>>20)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if _, err := f.Write(append(line, '\n')); err != nil {
		return errors.Join(err, f.Truncate(size), f.Close())
	}
	return f.Close()
}

func (t *Job) sendStep(ctx context.Context, req *apiv1.RecordStepRequest) error {
	connected := t.node.Connected() // A session marks superseded attempts before it counts as connected.
	if t.Superseded() {
		return nil // The leader would add the step to the attempt's replacement.
	}
	if !connected {
		return errNoLeader()
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_, err := apiv1.NewJobServiceClient(t.node.API()).RecordStep(ctx, req)
	if err != nil && ctx.Err() != nil {
		return errs.E(errs.Timeout, "", "%v", err)
	}
	return err
}

// nextSpooled returns the first unsent line. If there is none, it removes the file and returns nil.
func (t *Job) nextSpooled() ([]byte, error) {
	t.spool.mu.Lock()
	defer t.spool.mu.Unlock()
	f, err := os.Open(t.spoolPath())
	if err != nil {
		return nil, statedisk.IgnoreNotExist(err)
	}
	defer f.Close()
	line, err := bufio.NewReader(io.NewSectionReader(f, t.spool.sent, 2*maxSpoolBytes)).ReadBytes('\n')
	if errors.Is(err, io.EOF) {
		t.spool.sent = 0
		return nil, os.Remove(f.Name())
	}
	return line, err
}

// flushSteps returns when the spool is empty or ctx is done. It must not be called concurrently.
func (t *Job) flushSteps(ctx context.Context) {
	for {
		line, err := t.nextSpooled()
		if err != nil {
			t.Log().Error("cannot read the job's spooled steps", "err", err)
		}
		if err != nil || line == nil {
			return
		}
		req := &apiv1.RecordStepRequest{}
		if err = protojson.Unmarshal(line, req); err == nil {
			err = t.sendStep(ctx, req)
		}
		if workload.IsOutage(err) {
			if retry.Sleep(ctx, time.Second) != nil {
				return
			}
			continue
		}
		if err != nil {
			t.Log().Warn("a step is missing from the accounting", "err", err)
		}
		t.spool.sent += int64(len(line))
	}
}

// keepFlushingSteps empties the spool of a running job after each outage, until ctx is done.
func (t *Job) keepFlushingSteps(ctx context.Context) {
	for retry.Sleep(ctx, spoolInterval) == nil {
		t.flushSteps(ctx)
	}
}
