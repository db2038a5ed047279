package runs

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slicesx"
)

// logRetry is how long Logs waits before it retries an unavailable node, or checks again whether a slice has been
// placed.
const logRetry = 200 * time.Millisecond

// formerAttemptRetries is how many times Logs, in follow mode, retries reading the rest of an earlier attempt's log
// before it moves on to the next attempt. Each try can take up to logStartTimeout.
const formerAttemptRetries = 3

// Logs sends the output of a run's slices. Each stream is sent in order, and streams are interleaved as data
// arrives. With req.Follow, Logs returns when the run has finished and all output has been sent, including that of
// workers that start later. Otherwise it sends only what is stored now.
//
// req.Epoch selects a single attempt, of those slices that have it. With req.Follow and no epoch, Logs reads the
// newest attempt and all later ones, each to its end. For a slice listed in req.From, it starts at the given attempt
// instead, which lets a client resume.
//
// Errors: NotFound if the run, slice or attempt does not exist, or if the log is no longer on its node and was not
// uploaded; Unavailable if the log's node is unreachable, the log was not uploaded, and req.Follow is not set.
func (m *Manager) Logs(ctx context.Context, req *apiv1.RunLogsRequest, send func(*apiv1.RunLogChunk) error) error {
	const op = "read logs"
	t, err := m.currentTerm(op)
	if err != nil {
		return err
	}
	changed, stop := t.watchers.add(req.Id) // subscribe before the first read, so that no worker is missed
	defer stop()
	names, mayGrow, err := m.slicesWithLogs(ctx, req)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		return errs.E(errs.NotFound, op, "run %s has no slice %q", req.Id, req.Slice).WithField("slice").WithHint("list the run's slices with `runink ps %s`", req.Id)
	}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	started := map[string]bool{}
	start := func(names []string, allAttempts bool) {
		for _, name := range names {
			if started[name] {
				continue
			}
			started[name] = true
			for _, stream := range []string{"stdout", "stderr"} {
				l := &runLog{t: t, run: req.Id, slice: name, stream: stream, epoch: req.Epoch, fromEpoch: req.From[name], follow: req.Follow, allAttempts: allAttempts, named: req.Slice != "", send: func(c *apiv1.RunLogChunk) error {
					mu.Lock()
					defer mu.Unlock()
					return send(c)
				}}
				g.Go(func() error { return l.copy(ctx) })
			}
		}
	}
	start(names, req.AllAttempts)
	g.Go(func() (err error) {
		for mayGrow && err == nil {
			select {
			case <-changed:
			case <-ctx.Done():
				return ctx.Err()
			case <-t.ctx.Done():
				return errNoLongerLeader()
			}
			names, mayGrow, err = m.slicesWithLogs(ctx, req)
			start(names, true) // even the first attempt of a new worker began after the request
		}
		return err
	})
	return g.Wait()
}

// slicesWithLogs returns the names of the slices that req selects. mayGrow reports whether req also selects workers
// that the run may still get.
func (m *Manager) slicesWithLogs(ctx context.Context, req *apiv1.RunLogsRequest) (names []string, mayGrow bool, err error) {
	v, err := m.localView(ctx)
	if err != nil {
		return nil, false, err
	}
	spec, st, err := model.ReadRun(v, "read logs", req.Id)
	if err != nil {
		return nil, false, err
	}
	all, err := m.tables.AllSlices(v, req.Id)
	if err != nil {
		return nil, false, err
	}
	// Workers and publishers count their attempts separately. If no slice has the attempt, runLog reports that.
	lacksAttempt := func(s model.NamedSlice) bool {
		_, _, ok := s.NodeOfAttempt(req.Epoch)
		return !ok
	}
	if req.Slice == "" && req.Epoch != 0 {
		if selected := slicesx.Without(all, lacksAttempt); len(selected) > 0 {
			all = selected
		}
	}
	for _, s := range all {
		if req.Slice == "" || req.Slice == s.Name {
			names = append(names, s.Name)
		}
		if req.Slice == s.Name && s.Host != "" { // the slice writes to the log of the process that it shares
			names = append(names, s.Host)
		}
	}
	return names, req.Follow && req.Slice == "" && req.Epoch == 0 && spec.Scaling != nil && !st.Final(), nil
}

func errNoLongerLeader() error {
	return errs.E(errs.Unavailable, "read logs", "this control node is no longer the leader").WithHint("try again")
}

// runLog reads one log stream of one slice across its attempts.
type runLog struct {
	t           *term
	run         string
	slice       string
	stream      string
	epoch       uint64 // 0 selects the newest attempt and, with follow, all later ones
	fromEpoch   uint64 // with follow and no epoch, the attempt to start at; 0 for the newest
	follow      bool
	allAttempts bool // start at the oldest attempt, unless epoch or fromEpoch is set
	named       bool // the request asks for this slice alone
	send        func(*apiv1.RunLogChunk) error
}

func (l *runLog) copy(ctx context.Context) error {
	var offset int64
	readEpoch := l.epoch // the attempt that offset refers to
	if readEpoch == 0 && l.follow {
		readEpoch = l.fromEpoch
	}
	retries := 0            // retries spent on the rest of that attempt's log since a newer attempt started
	var drainedEpoch uint64 // a finished attempt whose log has been read to its end
	for {
		v, err := l.t.m.localView(ctx)
		if err != nil {
			return err
		}
		st, _, err := barn.Get[model.State](v, model.StatePrefix+l.run)
		if err != nil {
			return err
		}
		s, _, err := barn.Get[model.SliceState](v, model.SliceKey(l.run, l.slice))
		if err != nil {
			return err
		}
		if readEpoch == 0 {
			readEpoch = s.Epoch
			if l.allAttempts {
				readEpoch = s.NextEpoch(0)
			}
		}
		node, former, ok := s.NodeOfAttempt(readEpoch)
		if !ok && l.epoch == 0 { // the attempt is so old that its node is no longer recorded (see model.maxFormer)
			readEpoch, offset, retries = s.NextEpoch(readEpoch), 0, 0
			continue
		}
		if !ok {
			return errs.E(errs.NotFound, "read logs", "slice %s has no record of attempt %d on any node; the newest attempt is %d", l.slice, readEpoch, s.Epoch).
				WithField("epoch").WithHint("list the run's attempts with `runink ps %s`", l.run)
		}
		finished := former || s.Phase == model.SliceExited || st.Final()
		worker := s.Role == slicechan.RoleWorker
		if node != "" {
			if drainedEpoch != readEpoch {
				offset, err = l.read(ctx, node, readEpoch, offset, l.follow && !former)
			}
			unreadable := errs.IsAny(err, errs.Unavailable, errs.NotFound)
			if former && l.epoch == 0 && (err == nil || unreadable) && l.t.ctx.Err() == nil {
				// A newer attempt started while this attempt's log was being read. Retry reading the old attempt's
				// log while its node is alive. After that, move on to the next attempt: any output that is still
				// unread was lost with the node, or the node has discarded it.
				retries++
				if !errors.Is(err, errs.Unavailable) || !l.t.leases.isHeld(node) || retries > formerAttemptRetries {
					readEpoch, offset, retries = s.NextEpoch(readEpoch), 0, 0
				} else if err := l.backoff(ctx); err != nil {
					return err
				}
				continue
			}
			// A run succeeds although a worker's node is lost or a worker never starts, and so does reading its logs.
			if worker && !l.named && finished && unreadable && l.t.ctx.Err() == nil && (errors.Is(err, errs.NotFound) || !l.t.leases.isHeld(node)) {
				err = nil
			}
			retryable := errors.Is(err, errs.Unavailable) || errors.Is(err, errs.NotFound) && !finished
			switch {
			case err == nil && former:
				return nil
			case err == nil && finished && (st.Final() || l.epoch != 0 || !worker && s.Exit != nil && s.Exit.Reason == model.ExitSuccess):
				return nil
			case err == nil && finished: // only another attempt can add output
				drainedEpoch = readEpoch
			case err != nil && (!l.follow || !retryable || st.Final()):
				return err
			}
		} else if finished {
			return nil
		}
		if !l.follow {
			return nil
		}
		if err := l.backoff(ctx); err != nil {
			return err
		}
	}
}

// backoff waits before the next poll.
func (l *runLog) backoff(ctx context.Context) error {
	select {
	case <-time.After(l.t.m.cfg.TimeScale.Apply(logRetry)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-l.t.ctx.Done():
		return errNoLongerLeader()
	}
}
