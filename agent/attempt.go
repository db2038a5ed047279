package agent

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/agent/telemetry"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/internal/redact"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// attempt is one execution of a slice on this node, at one epoch. A single goroutine (run) drives it from assignment
// to reported exit. After a restart, the new agent starts the same goroutine from the record on disk.
//
// A region must never have two live attempts. The leader starts the next epoch as soon as it receives an exit, or a
// Hello that omits the attempt, so the agent keeps three invariants:
//   - An exit is reported only after the keeper has confirmed that the slice is dead, or that it does not have the
//     slice (see killAndWait).
//   - An attempt is registered with the reporter before the next Hello is sent (see Agent.start).
//   - A record on disk is not permission to launch. The leader must assign the attempt to this agent process first
//     (see confirm).
type attempt struct {
	a   *Agent
	id  string // keeper.Key
	dir string // <agent>/attempts/<escaped id>; holds the record and the staging files
	log *slog.Logger

	bundle        string   // digest
	planSlices    []string // the names in the plan of the slices that the process runs
	createdHere   bool     // this agent created dir, so the keeper cannot have the slice until this agent launches it
	gpus          []int32
	hasRemoteEdge bool   // the slice has an edge that leaves the node
	address       string // the slice's overlay address, which remote edges use

	work workload.Workload

	herd       string
	streamable []string // the outputs, if the slice may stream them

	fence      fence.Policy
	superseded atomic.Bool // see killSuperseded

	idleCPU chan int64 // the latest SliceAssignment.IdleMilliCpu; nil if the slice has a hard limit

	cancel      context.CancelFunc // cancels preparation and uploads, but does not kill the slice
	done        chan struct{}
	confirmed   chan struct{} // closed once the leader has assigned the attempt to this agent; see confirm
	confirmOnce sync.Once     // closes confirmed

	logs  *telemetry.SliceLog
	times attemptTimes

	hasSecrets bool
	secretsMu  sync.Mutex
	secrets    *redact.Secrets // see deliveredSecrets

	peersMu sync.Mutex // keeps the network policy in step with rec.Peers; acquired before mu

	mu        sync.Mutex
	dropping  bool // set by drop and forget; prevents a later drop from writing the record
	rec       workload.Record
	saved     workload.Record // rec as of the last save
	savedSize int64           // size of the record file after the last save
	status    *apiv1.SliceStatus
	stall     string // why the upload of a part is being retried
}

// Update modifies the record and saves it before other goroutines can see the change.
func (t *attempt) Update(fn func(*workload.Record)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn(&t.rec)
	return t.save()
}

// waitingForLeader is the status detail of an attempt that a previous agent recorded but did not launch.
const waitingForLeader = "waiting for the leader to confirm the assignment"

// confirm allows the attempt to be launched. It is called when the leader assigns the attempt to this agent.
//
// A record left by a previous agent is not enough to launch the attempt, because the leader may already consider the
// attempt dead. That happens if the lease has expired since the record was written, or if the previous agent failed
// to resume the attempt and sent a Hello that omitted it. The leader may then have started a replacement, and
// launching the attempt would give the region two live attempts.
func (t *attempt) confirm() { t.confirmOnce.Do(func() { close(t.confirmed) }) }

func (t *attempt) awaitLeader(ctx context.Context) error {
	select {
	case <-t.confirmed:
		return nil
	default:
	}
	t.Report("preparing", waitingForLeader)
	select {
	case <-t.confirmed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run drives the attempt. It returns once the exit is reported or the agent shuts down.
func (t *attempt) run(ctx context.Context, assignment *apiv1.SliceAssignment) {
	defer close(t.done)
	exit, err := t.runToExit(ctx, assignment)
	if err != nil {
		if t.a.runCtx.Err() != nil {
			return // the next agent resumes from the record
		}
		t.log.Error("failed to run slice", "err", err)
		// Reporting the exit releases the region for its next epoch, so the slice must be dead first.
		if killErr := t.killAndWait(err); killErr != nil {
			return // the agent is shutting down; the next agent resumes from the record
		}
		exit = t.exitForError(err)
		if saveErr := t.Update(func(r *workload.Record) {
			r.Exit = exit
			if r.Fail == nil && exit.Reason == keeper.ReasonFailed {
				r.Fail = slicechan.FailWith(err)
			}
		}); saveErr != nil {
			t.log.Error("failed to save attempt record", "err", saveErr)
		}
	}
	// Nothing more will be written to the logs, so release any readers that are following them.
	t.logs.Finish()
	t.work.Release()
	t.Report("exited", "")
	t.removeStaging(assignment)
}

// exitForError builds the exit of a slice that the agent failed to run.
func (t *attempt) exitForError(err error) *keeper.Exit {
	exit := &keeper.Exit{Reason: keeper.ReasonFailed, Code: -1, Detail: err.Error(), Ended: time.Now()}
	switch reason := t.dropReason(); {
	case reason != "":
		exit.Reason, exit.Detail = keeper.ReasonKilled, reason
	case isStaleEpoch(err): // not the pipeline's fault
		exit.Reason = keeper.ReasonLost
	}
	return exit
}

// killAndWait kills the slice and waits until the keeper reports either the slice's exit or that the slice is
// unknown. It fails only if the agent is shutting down.
func (t *attempt) killAndWait(cause error) error {
	ctx := t.a.runCtx
	b := retry.Jittered(t.a.cfg.TimeScale.Apply(5*time.Millisecond), t.a.cfg.TimeScale.Apply(time.Second))
	for {
		var s *keeper.Slice
		err := t.a.cfg.Keeper.Kill(ctx, t.id, cause.Error())
		if err == nil {
			s, err = t.a.keeperSlice(ctx, t.id)
		}
		if errors.Is(err, errs.NotFound) || err == nil && s.Exit != nil {
			return nil
		}
		if err != nil {
			t.log.Warn("cannot confirm yet that the slice is dead", "err", err)
		}
		if err := b.Wait(ctx); err != nil {
			return err
		}
	}
}

// runToExit resumes the slice from the state in its record, waits for it to exit, and stores its outputs.
func (t *attempt) runToExit(ctx context.Context, assignment *apiv1.SliceAssignment) (*keeper.Exit, error) {
	t.mu.Lock()
	exit, known := t.rec.Exit, t.rec.Launched
	t.mu.Unlock()
	if exit == nil {
		var h *keeper.Handle
		if !known && !t.createdHere {
			var err error
			if known, err = t.a.keeperKnows(ctx, t.id); err != nil {
				return nil, err
			}
		}
		if !known {
			// The attempt may have been dropped while a previous agent was launching it. The leader will not assign
			// it again, so do not wait for confirmation.
			if reason := t.dropReason(); reason != "" {
				return nil, errs.E(errs.Conflict, "launch slice", "%s", reason)
			}
			if err := t.awaitLeader(ctx); err != nil {
				return nil, err
			}
			var err error
			if h, err = t.prepareAndLaunch(ctx, assignment); err != nil {
				return nil, err
			}
		}
		t.Report("running", "")
		if err := fault.Hit("agent.slice.running", assignment.Herd); err != nil {
			return nil, err
		}
		att, err := t.attachment(ctx, h)
		if err != nil {
			return nil, err
		}
		if exit, err = t.supervise(ctx, att); err != nil {
			return nil, err
		}
		unreportedFailure, err := t.work.Finish(ctx, exit)
		if err != nil {
			return nil, err
		}
		if err := fault.Hit("agent.exit.known", assignment.Herd); err != nil {
			return nil, err
		}
		if err := t.Update(func(r *workload.Record) {
			r.Exit = exit
			if r.Done == nil && r.Fail == nil {
				r.Fail = unreportedFailure
			}
		}); err != nil {
			return nil, err
		}
		if err := fault.Hit("agent.exit.recorded", assignment.Herd); err != nil {
			return nil, err
		}
	}
	if err := t.storeOutputs(ctx, assignment); err != nil {
		return nil, err
	}
	return exit, nil
}

// attachment returns the attachment from the launch handle. If a previous agent launched the slice, it attaches
// through the keeper instead. It returns nil if the slice was lost with a previous keeper, in which case only the
// slice's exit remains.
func (t *attempt) attachment(ctx context.Context, h *keeper.Handle) (att *keeper.Attachment, err error) {
	if h != nil && h.Channel != nil {
		return &h.Attachment, nil
	}
	err = t.a.retryKeeper(ctx, "attach", func() error {
		att, err = t.a.cfg.Keeper.Attach(ctx, t.id)
		return err
	})
	if errors.Is(err, errs.NotFound) {
		return nil, nil
	}
	return att, err
}

// supervise serves the slice's channel and captures its logs until the slice has exited and the channel and log
// pipes are drained.
func (t *attempt) supervise(ctx context.Context, att *keeper.Attachment) (*keeper.Exit, error) {
	if att == nil {
		return t.waitExit(ctx, nil)
	}
	var wg sync.WaitGroup
	logErr := make(chan error, 2)
	for name, pipe := range map[string]*os.File{"stdout": att.Stdout, "stderr": att.Stderr} {
		wg.Go(func() { logErr <- t.killOnError(ctx, t.captureLog(ctx, name, pipe)) })
	}
	defer t.followIdleCPU(ctx)()
	defer t.serveDirect(ctx, att.PidFD)()
	onMessage, stop := t.work.Serve(ctx, att.PidFD)
	defer stop()
	chanErr := make(chan error, 1)
	wg.Go(func() { chanErr <- t.killOnError(ctx, t.serveChannel(ctx, att.Channel, onMessage)) })

	exit, err := t.waitExit(ctx, att.PidFD)
	if err == nil {
		// The keeper holds copies of the pipes' write ends only while the slice runs. The slice has exited, so wait
		// for the pipes to be read to EOF.
		for range 2 {
			err = errors.Join(err, <-logErr)
		}
	}
	// Only the slice held the other end of the channel, so serveChannel now reads EOF.
	serveErr := <-chanErr
	wg.Wait()
	if err != nil {
		return nil, err
	}
	return exit, serveErr
}

func (t *attempt) captureLog(ctx context.Context, stream string, pipe *os.File) error {
	await := func() error { return t.a.cfg.Machine.AwaitInput(ctx, t.id, pipe) }
	if !t.hasSecrets {
		return t.logs.Capture(ctx, stream, pipe, await)
	}
	return t.logs.CaptureRedacted(ctx, stream, pipe, await, func() *redact.Secrets { return t.deliveredSecrets(ctx) })
}

// killOnError kills the slice if err shows that its channel or log could not be served, for example because the disk
// is full. Otherwise the slice would block forever, waiting for a reply or for its pipe to drain.
func (t *attempt) killOnError(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	t.log.Error("cannot serve the slice's channel or logs; killing it", "err", err)
	killErr := t.a.retryKeeper(ctx, "kill", func() error { return t.a.cfg.Keeper.Kill(ctx, t.id, err.Error()) })
	if killErr != nil && !errors.Is(killErr, errs.NotFound) {
		return errors.Join(err, killErr)
	}
	return err
}

// waitExit waits for the slice to exit and returns the exit. pidfd is nil if the slice has already exited.
func (t *attempt) waitExit(ctx context.Context, pidfd *os.File) (*keeper.Exit, error) {
	err := t.a.cfg.Machine.AwaitExit(ctx, t.id, pidfd)
	if pidfd != nil {
		pidfd.Close()
	}
	if err != nil {
		return nil, err
	}
	// The pidfd becomes readable when the process dies, but the keeper may reap it slightly later.
	for {
		s, err := t.a.keeperSlice(ctx, t.id)
		if errors.Is(err, errs.NotFound) {
			return &keeper.Exit{Reason: keeper.ReasonLost, Code: -1, Detail: "the keeper no longer has a record of the slice", Ended: time.Now()}, nil
		}
		if err != nil {
			return nil, err
		}
		if s.Exit != nil {
			return s.Exit, nil
		}
		if err := retry.Sleep(ctx, 5*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// serveChannel handles the slice's messages until the slice closes the channel.
func (t *attempt) serveChannel(ctx context.Context, f *os.File, onMessage func(*slicechan.Up)) error {
	conn := slicechan.NewConn(f)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer func() {
		stop()
		conn.Close()
	}()
	if err := conn.Send(slicechan.Down{Hello: &slicechan.Hello{Agent: t.a.processID, Transfers: true, StoresParts: len(t.streamable) > 0}}); err != nil && !workload.IsSocketClosed(err) {
		return err
	}
	serveCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.work.StartUpdates(serveCtx, conn)
	tokens := newTokenLimit()
	transfers := newSliceTransfers(t, conn)
	defer transfers.stop()
	for {
		if err := t.a.cfg.Machine.AwaitInput(ctx, t.id, f); err != nil {
			return err
		}
		var up slicechan.Up
		err := conn.Recv(&up)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, syscall.ECONNRESET):
			continue // returned once if the slice exited with unread messages; its final message can still be read
		case errors.Is(err, io.EOF), workload.IsSocketClosed(err):
			return nil
		case err != nil:
			// Slices are untrusted, so a malformed packet kills only this slice.
			t.log.Warn("slice sent a malformed message", "err", err)
			return t.a.cfg.Keeper.Kill(ctx, t.id, "malformed message on the slice channel")
		}
		if t.removeSecrets(ctx, &up); ctx.Err() != nil {
			return ctx.Err() // The slice sends the message to the next agent.
		}
		if err := t.recordMessage(&up); err != nil {
			return err
		}
		onMessage(&up)
		if up.Update != nil || up.FileRequest != nil {
			continue
		}
		if up.Transfer != nil {
			transfers.handle(serveCtx, up.Transfer)
			continue
		}
		if up.Token != nil {
			if err := conn.Send(slicechan.Down{Token: t.requestToken(ctx, &up, tokens)}); err != nil && !workload.IsSocketClosed(err) {
				return err
			}
		}
		if err := conn.Send(slicechan.Down{Ack: up.Seq}); err != nil && !workload.IsSocketClosed(err) {
			return err
		}
	}
}

// recordMessage applies a message to the record, so that the message survives an agent restart. Messages carry
// running totals and not increments, so applying a message twice is harmless. Only the first Done or Fail is saved,
// so that a misbehaving slice cannot fill the node's disk by repeating them.
func (t *attempt) recordMessage(up *slicechan.Up) error {
	switch {
	case up.Progress != nil:
		t.mu.Lock()
		before, stall := tasksOf(&t.rec), t.stall
		t.rec.Progress = up.Progress // the latest wins; persisted by the next save
		// The next agent must know a coordinator's demand, because the leader keeps it only for one session.
		if !sameDemand(before, up.Progress.Tasks) {
			if err := t.save(); err != nil {
				t.log.Warn("failed to save attempt record", "err", err)
			}
		}
		t.mu.Unlock()
		t.Report("running", stall)
		return nil
	case up.Done == nil && up.Fail == nil:
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rec.Done != nil || t.rec.Fail != nil {
		return nil
	}
	oldRecord := t.rec
	t.rec.Done, t.rec.Fail = up.Done, up.Fail
	err := t.save()
	if err != nil {
		t.rec = oldRecord // the message is not acknowledged, so the slice will resend it
	}
	return err
}

// drop stops an attempt that the leader no longer wants. It cancels preparation and uploads, and kills the slice if
// it is running. The exit is still reported.
func (t *attempt) drop(ctx context.Context, reason string) {
	t.mu.Lock()
	if t.dropping && !t.Superseded() { // rec.Dropped is not checked, because a previous agent may have died between saving it and killing the slice
		t.mu.Unlock()
		return
	}
	t.dropping = true
	scriptEnded := t.rec.Done != nil && t.rec.Done.Script != nil // Its result stands, even if it was not reported yet.
	if t.rec.Dropped == "" && !scriptEnded {
		t.rec.Dropped = reason
		if err := t.save(); err != nil {
			t.log.Error("failed to save attempt record", "err", err)
		}
	}
	exited := t.rec.Exit != nil
	t.mu.Unlock()
	t.log.Info("slice is no longer assigned; stopping it", "why", reason)
	if exited {
		t.cancel() // only the upload of its outputs is still running
		return
	}
	kill := func(ctx context.Context) error {
		err := t.a.cfg.Keeper.Kill(ctx, t.id, reason)
		if errors.Is(err, errs.NotFound) {
			t.cancel() // not launched yet
			return nil
		}
		return err
	}
	if !t.Superseded() && t.work.StopGracefully(ctx, kill) {
		return
	}
	if err := kill(ctx); err != nil {
		t.log.Error("failed to kill slice; will retry", "err", err)
		t.a.wg.Go(func() { t.RetryKill(kill) })
	}
}

// RetryKill retries kill until the keeper responds.
func (t *attempt) RetryKill(kill func(context.Context) error) {
	if err := t.a.retryKeeper(t.a.runCtx, "kill", func() error { return kill(t.a.runCtx) }); err != nil {
		t.log.Warn("failed to kill slice", "err", err)
	}
}

func (t *attempt) dropReason() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rec.Dropped
}

// Report queues the attempt's status for the session to send.
func (t *attempt) Report(phase, detail string) {
	t.mu.Lock()
	s := t.statusLocked(phase, detail)
	t.status = s
	t.mu.Unlock()
	t.a.reporter.put(t.id, s)
}

func (t *attempt) statusLocked(phase, detail string) *apiv1.SliceStatus {
	run, slice, epoch := t.Key()
	s := &apiv1.SliceStatus{Run: run, Slice: slice, Epoch: epoch, Phase: phase, Detail: detail, Times: t.times.toProto(&t.rec), Tasks: taskReport(tasksOf(&t.rec))}
	counts := map[string]slicechan.Count(nil)
	if t.rec.Progress != nil {
		counts = t.rec.Progress.Counts
	}
	if t.rec.Done != nil {
		counts = t.rec.Done.Counts
	}
	if len(counts) > 0 {
		s.Counts = make(map[string]*apiv1.BlockCount, len(counts))
		for b, c := range counts {
			s.Counts[b] = &apiv1.BlockCount{
				In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, Why: c.TopReason, WhyRows: c.TopReasonRows, Measures: c.Measures, FirstRows: c.FirstRows,
				BusyMicros: c.BusyMicros, Memory: c.Memory, Spilled: c.Spilled, Snapshot: c.Snapshot,
			}
		}
	}
	if phase != "exited" || t.rec.Exit == nil {
		return s
	}
	s.Silent = t.logs.Empty()
	e := t.rec.Exit
	if !e.Started.IsZero() {
		s.Started = timestamppb.New(e.Started)
	}
	s.Ended = timestamppb.New(e.Ended)
	s.Exit = t.work.Exit(e, &t.rec)
	if len(t.gpus) > 0 {
		s.Exit.Usage.Gpus = t.a.gpuMonitor.Usage(t.id)
	}
	var parts []slicechan.Part
	if s.Exit.Reason == workload.ExitSuccess {
		parts = t.rec.Done.Parts
	} else if t.rec.Fail != nil && t.rec.Done == nil && t.rec.Stored {
		parts = t.rec.Fail.DeadLetters
	}
	for _, p := range parts {
		s.Parts = append(s.Parts, &apiv1.OutputPart{Block: p.Block, Rows: p.Rows, Bytes: p.Bytes, Digest: p.Digest, StagedBytes: p.StagedBytes, Held: p.Held})
	}
	return s
}

func (t *attempt) Key() (run, slice string, epoch uint64) {
	run, slice, epoch, err := keeper.ParseKey(t.id)
	if err != nil {
		panic(err) // IDs come from keeper.Key, or were validated during recovery
	}
	return run, slice, epoch
}

// finished reports whether the attempt's goroutine has reported the exit and returned.
func (t *attempt) finished() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}
