package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/agent/telemetry"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/nfsdaemon"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/wake"
	"github.com/runink/runink/slice/keeper"
)

// reportDelay is how long progress updates are batched. The delay is acceptable because progress is only
// informational. An exit skips the delay, because an exit frees capacity for queued work. An exit still waits for
// the previous report's acknowledgement, which the leader uses to pace reports.
const reportDelay = 50 * time.Millisecond

// Timeouts for receiving the leader's Welcome, multiplied by TimeScale. They are needed because a leader may accept
// a session and never respond.
//
// maxWelcomeTimeout is deliberately long, so that the agent does not keep abandoning a leader that is
// merely slow, for example right after an election. But if the last session ended because its leader stopped
// responding, only half of the lease remains. In that case the timeout starts at minWelcomeTimeout and doubles with
// each try. The short timeout leaves time to try more than one control node before the slices are killed.
const (
	minWelcomeTimeout = 3 * time.Second
	maxWelcomeTimeout = 15 * time.Second
)

// maintainSession keeps a session with the leader open until ctx is done.
func (a *Agent) maintainSession(ctx context.Context) error {
	b := retry.Jittered(a.cfg.TimeScale.Apply(100*time.Millisecond), a.cfg.TimeScale.Apply(5*time.Second))
	timeout := a.cfg.TimeScale.Apply(maxWelcomeTimeout)
	for {
		welcomed := false
		err := a.runSession(ctx, timeout, func() {
			welcomed = true
			b.Reset()
		})
		if ctx.Err() != nil {
			return nil
		}
		switch {
		case !welcomed:
			if errors.Is(err, errs.Timeout) {
				timeout = min(2*timeout, a.cfg.TimeScale.Apply(maxWelcomeTimeout))
			}
		case errors.Is(err, errs.Timeout): // the leader stopped responding
			timeout = a.cfg.TimeScale.Apply(minWelcomeTimeout)
		default:
			timeout = a.cfg.TimeScale.Apply(maxWelcomeTimeout)
		}
		if l, ok := a.cfg.API.(interface{ AbandonAddress() }); ok {
			l.AbandonAddress() // another control node may be the leader by now, or know the new leader
		}
		if errors.Is(err, errs.Unauthenticated) {
			a.cfg.OnRefused()
		}
		if a.isGivenUp(ctx, err) {
			a.killSuperseded(ctx, 0, func(string) bool { return true })
		}
		switch {
		case errors.As(err, new(nodeChange)):
			a.cfg.OnState("waiting", "for a new session, because "+err.Error())
		case errs.IsAny(err, errs.Fenced, errs.Denied):
			a.cfg.OnState("refused", err.Error())
		default:
			a.cfg.OnState("no session", err.Error())
		}
		if err := b.Wait(ctx); err != nil {
			return nil
		}
	}
}

// runSession runs one session stream, and returns the reason why it ended. The leader must send its Welcome within
// timeout.
func (a *Agent) runSession(ctx context.Context, timeout time.Duration, onWelcome func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	welcomeTimer := time.AfterFunc(timeout, func() {
		cancel(errs.E(errs.Timeout, "open session", "no leader welcomed this node within %s", timeout))
	})
	defer welcomeTimer.Stop()
	stream, err := apiv1.NewAgentServiceClient(a.cfg.API).Session(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if err := a.checkLeaderRelease(ctx, stream); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if err := a.jobs.RefreshSystems(ctx); err != nil {
		a.cfg.Log.Debug("cannot determine this node's systems", "err", err)
	}
	hello, err := a.hello(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	inMemory := a.jobs.SystemsInMemory()
	hello.Capacity.Memory = max(0, hello.Capacity.Memory-inMemory)
	s := &session{
		a: a, stream: stream, bootID: hello.BootId, notEnforced: hello.NotEnforced, failing: hello.Failing, program: hello.Program, systemsMemory: inMemory, gpus: hello.Gpus,
		addresses: hello.Addresses, renewed: make(chan struct{}, 1),
		desired: make(chan *apiv1.DesiredState, 1), cleanup: make(chan *apiv1.DesiredState, 1),
		reportAcks: make(chan uint64, 1), logs: map[string]context.CancelFunc{},
	}
	if err := s.send(&apiv1.AgentMessage{Message: &apiv1.AgentMessage_Hello{Hello: hello}}); err != nil {
		if errors.Is(err, io.EOF) { // the stream has ended; Recv returns the reason
			_, err = stream.Recv()
		}
		return cmp.Or(context.Cause(ctx), err)
	}
	first, err := stream.Recv()
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if !welcomeTimer.Stop() {
		<-ctx.Done() // the timeout fired just now
		return context.Cause(ctx)
	}
	s.welcome = first.GetWelcome()
	if s.welcome == nil || s.welcome.LeaseMs <= 0 || s.welcome.HeartbeatMs <= 0 {
		return errs.E(errs.Internal, "open session", "the leader's first message is not a Welcome")
	}
	onWelcome()
	a.cfg.OnState("session", "established with the leader")
	a.killSuperseded(ctx, s.heartbeatInterval(), func(id string) bool {
		return slices.ContainsFunc(s.welcome.Superseded, func(k *apiv1.SliceKey) bool { return idOf(k) == id })
	})
	defer a.connected.Store(nil)

	var wg sync.WaitGroup
	run := func(f func(context.Context) error) {
		wg.Go(func() {
			// Send returns io.EOF when the stream has ended, and receive then gets the actual error. Do not call
			// Recv here to get that error: a stream must have a single reader, and consuming the error would leave
			// receive blocked forever (TestSessionEndsWithItsStream).
			if err := f(ctx); err != nil && !errors.Is(err, io.EOF) {
				cancel(err)
			}
		})
	}
	run(s.heartbeatLoop)
	run(s.reportLoop)
	run(func(ctx context.Context) error {
		err := s.receive(ctx)
		if errors.Is(err, io.EOF) {
			err = errs.E(errs.Unavailable, "maintain session", "the leader closed the session")
		}
		return err
	})
	run(s.reconcileLoop)
	run(s.cleanupLoop)
	run(s.watchAcks)
	<-ctx.Done()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		wg.Wait()
	}()
	stuckTimer := time.NewTimer(a.cfg.TimeScale.Apply(stuckAfter))
	defer stuckTimer.Stop()
	select {
	case <-ended:
	case <-stuckTimer.C:
		a.cfg.Stuck("a session goroutine did not stop after the session ended: " + context.Cause(ctx).Error())
		<-ended
	}
	return context.Cause(ctx)
}

// session is one stream to the leader. It carries heartbeats, status reports and desired states, and it renews the
// node's lease.
//
// The invariant is that the node's pipelines and fenced jobs have stopped before the leader replaces them. The agent
// can hang or be cut off, so it does not enforce the lease itself. Instead, the keeper stops them at a deadline that only an
// acknowledged heartbeat can move. The new deadline is measured from when the heartbeat was sent, not from when the
// acknowledgement arrived. The leader received the heartbeat after it was sent, so a delay in either direction can
// only shorten the lease (see heartbeatLoop and renewLease).
//
// The opposite risk is that a healthy node loses its lease and its slices are killed needlessly. Two things prevent
// that:
//   - Slow work never runs on the goroutine that receives acknowledgements. receive hands desired states to
//     reconcileLoop, which hands them to cleanupLoop. Both channels keep only the latest state, so neither blocks.
//   - watchAcks abandons an unresponsive leader after half of the lease, which leaves the other half for finding a
//     new one.
type session struct {
	a       *Agent
	stream  grpc.BidiStreamingClient[apiv1.AgentMessage, apiv1.ControllerMessage]
	sendMu  sync.Mutex
	welcome *apiv1.Welcome
	renewed chan struct{} // capacity 1; signals that this session has renewed the lease
	// notEnforced and the fields below it hold what the Hello reported about this node.
	notEnforced   []string
	failing       []string
	addresses     []string
	program       *apiv1.Program
	bootID        string
	gpus          []string
	systemsMemory int64                    // memory withheld from the node's capacity for systems
	desired       chan *apiv1.DesiredState // capacity 1; the latest wins, because each state is complete
	cleanup       chan *apiv1.DesiredState // capacity 1, latest wins; carries states to cleanupLoop, which handles their acknowledged exits
	reportAcks    chan uint64              // capacity 1, latest wins; sequence number of the latest acknowledged report

	mu        sync.Mutex
	ready     bool
	lastAckAt time.Duration                 // time of the last heartbeat acknowledgement, measured since boot
	logs      map[string]context.CancelFunc // log requests in progress
	logWG     sync.WaitGroup
}

func (s *session) send(m *apiv1.AgentMessage) error {
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	return s.stream.Send(m)
}

// nodeChange is the error that ends a session whose Hello is out of date. Only a Hello describes the node, so the
// agent opens a new session to send a new Hello. Slices are not affected.
type nodeChange string

func (c nodeChange) Error() string { return string(c) }

func (s *session) detectChange(caps *keeper.Capabilities) nodeChange {
	switch notEnforced, failing := s.a.notEnforced(caps), s.a.failingTasks(); {
	case !slices.Equal(notEnforced, s.notEnforced):
		return nodeChange(fmt.Sprintf("the guarantees that this node does not enforce have changed from %q to %q", s.notEnforced, notEnforced))
	case !slices.Equal(failing, s.failing):
		return nodeChange(fmt.Sprintf("this node's failing duties have changed from %q to %q", s.failing, failing))
	case !slices.Equal(s.a.cfg.Addresses(), s.addresses): // Jobs may use any address, and those on InfiniBand appear late.
		return "this node's address has changed"
	case s.a.jobs.SystemsInMemory() != s.systemsMemory:
		return "the memory used by systems has changed"
	case !slices.Equal(s.a.gpus.Kinds(), s.gpus):
		return "this node's GPUs have changed"
	case !proto.Equal(s.a.restarts.State(), s.program):
		return "this node's version or upgrade status has changed"
	}
	return ""
}

// heartbeatLoop sends heartbeats to the leader. Each heartbeat's timestamp is read before the health checks run, so
// any delay in sending can only shorten the lease.
func (s *session) heartbeatLoop(ctx context.Context) error {
	// Skip the first heartbeats, because a new leader is already busy, and spread the nodes' handshakes over time.
	preconnectAt := 2 + rand.Uint64N(4)
	for seq := uint64(1); ; seq++ {
		nextBeat := time.After(apiclient.AlignInterval(s.heartbeatInterval()))
		if seq%6 == preconnectAt {
			s.a.prepareForElection(s.leaseDuration())
		}
		now := s.a.cfg.Machine.Boottime()
		hb := &apiv1.Heartbeat{Seq: seq, SentBoottime: int64(now), Healthy: true}
		caps, err := s.a.checkHealth(ctx)
		if ctx.Err() == nil {
			s.a.showHealth(err)
		}
		if err != nil {
			hb.Healthy, hb.UnhealthyReason = false, err.Error()
		}
		if caps != nil {
			if change := s.detectChange(caps); change != "" {
				return change
			}
		}
		hb.Now, hb.ClockConfirmed = timestamppb.Now(), s.a.cfg.ClockConfirmed()
		if err := s.send(&apiv1.AgentMessage{Message: &apiv1.AgentMessage_Heartbeat{Heartbeat: hb}}); err != nil {
			return err
		}
		select {
		case <-nextBeat:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// prepareForElection connects to all control nodes in advance if the cluster is large. Otherwise every node would
// start its handshakes at the moment the leader fails.
func (a *Agent) prepareForElection(lease time.Duration) {
	if api, ok := a.cfg.API.(interface{ PrepareForElection(time.Duration) }); ok && a.peers.isLargeCluster() {
		api.PrepareForElection(lease)
	}
}

func (s *session) leaseDuration() time.Duration {
	return time.Duration(s.welcome.LeaseMs) * time.Millisecond
}

func (s *session) heartbeatInterval() time.Duration {
	return time.Duration(s.welcome.HeartbeatMs) * time.Millisecond
}

// watchAcks ends the session if heartbeats go unacknowledged for half of the lease. The leader may be partitioned or
// deposed, or a health check may be hanging. The other half of the lease remains for finding a new leader before the
// slices are killed.
func (s *session) watchAcks(ctx context.Context) error {
	timeout := s.leaseDuration() / 2
	for {
		now := s.a.cfg.Machine.Boottime()
		elapsed := now - s.lastAck(now)
		if elapsed > timeout {
			return errs.E(errs.Timeout, "maintain session", "no heartbeat was acknowledged for %v", elapsed.Round(time.Millisecond))
		}
		if err := retry.Sleep(ctx, timeout-elapsed+time.Millisecond); err != nil {
			return err
		}
	}
}

// lastAck returns the time of the last heartbeat acknowledgement, or the start of the session if there has been
// none.
func (s *session) lastAck(now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastAckAt == 0 {
		s.lastAckAt = now
	}
	return s.lastAckAt
}

// reportLoop sends status reports, one at a time. Changes that occur while a report is unacknowledged go into the
// next report.
func (s *session) reportLoop(ctx context.Context) error {
	for seq := uint64(1); ; seq++ {
		if err := s.waitForBatch(ctx); err != nil {
			return err
		}
		statuses := s.a.reporter.take()
		if len(statuses) == 0 {
			continue
		}
		rep := &apiv1.StatusReport{Seq: seq}
		for _, st := range statuses {
			rep.Slices = append(rep.Slices, withAge(st))
		}
		err := s.send(&apiv1.AgentMessage{Message: &apiv1.AgentMessage_Status{Status: rep}})
		for ackedSeq := uint64(0); err == nil && ackedSeq < seq; {
			select {
			case ackedSeq = <-s.reportAcks:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		if err != nil {
			s.a.reporter.requeue(statuses) // the report may have been lost, so the next session resends it
			return err
		}
	}
}

// waitForBatch waits until there is a status to send and either the batching delay has elapsed or a status is
// urgent.
func (s *session) waitForBatch(ctx context.Context) error {
	select {
	case <-s.a.reporter.wake:
	case <-ctx.Done():
		return ctx.Err()
	}
	t := time.NewTimer(reportDelay)
	defer t.Stop()
	select {
	case <-s.a.reporter.urgent:
		return nil
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reconcileLoop applies the leader's desired states. It runs on its own goroutine, so that a slow disk or a slice
// that will not die never delays the handling of a heartbeat acknowledgement.
func (s *session) reconcileLoop(ctx context.Context) error {
	var d *apiv1.DesiredState
	var renewed <-chan struct{} // nil until there is a desired state
	for {
		select {
		case <-renewed:
			if err := s.thaw(ctx, d); err != nil {
				return err
			}
		case d = <-s.desired:
			renewed = s.renewed
			s.a.logs.Configure(d.GetLogBytes(), telemetry.Receiver{Address: d.GetLogReceiver(), CA: d.GetLogReceiverCa()})
			if err := s.a.reconcile(ctx, d); err != nil {
				return err
			}
			select {
			case <-s.cleanup: // d supersedes the pending state
			default:
			}
			s.cleanup <- d
			s.a.wantPurge(d.GetPurge())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// cleanupLoop removes the finished attempts whose exits the leader has acknowledged. Removal can be slow and must
// not delay running slices, so it has its own goroutine.
//
// The leader keeps listing an acknowledged attempt until the agent reports that this attempt and all earlier
// attempts have been removed. The latest state therefore lists every attempt that still needs removal. Failed
// removals are retried on a timer, because on an idle cluster the next state may not arrive for a long time.
func (s *session) cleanupLoop(ctx context.Context) error {
	b := retry.Jittered(s.a.cfg.TimeScale.Apply(100*time.Millisecond), s.a.cfg.TimeScale.Apply(5*time.Second))
	var d *apiv1.DesiredState
	var again <-chan time.Time
	var lastReported uint64
	for {
		select {
		case d = <-s.cleanup:
		case <-again:
		case <-ctx.Done():
			return ctx.Err()
		}
		remaining := len(d.Acknowledged) - s.a.forgetAll(ctx, d.Acknowledged)
		if remaining > 0 {
			again = time.After(b.Next())
		} else {
			b.Reset()
			again = nil
		}
		// AcknowledgedTo is the sequence number of the last attempt in d.Acknowledged.
		removedUpTo := d.AcknowledgedTo - min(d.AcknowledgedTo, uint64(remaining))
		if removedUpTo <= lastReported {
			continue
		}
		if err := s.send(&apiv1.AgentMessage{Message: &apiv1.AgentMessage_Forgotten{
			Forgotten: &apiv1.Forgotten{AcknowledgedTo: removedUpTo},
		}}); err != nil {
			return err
		}
		lastReported = removedUpTo
	}
}

// receive handles the leader's messages in order.
func (s *session) receive(ctx context.Context) error {
	defer s.logWG.Wait()
	defer s.stopLogs()
	for {
		m, err := s.stream.Recv()
		if err != nil {
			return err
		}
		switch m := m.Message.(type) {
		case *apiv1.ControllerMessage_HeartbeatAck:
			err = s.renewLease(ctx, m.HeartbeatAck)
		case *apiv1.ControllerMessage_StatusAck:
			select {
			case <-s.reportAcks: // discard an older acknowledgement
			default:
			}
			s.reportAcks <- m.StatusAck.Seq
		case *apiv1.ControllerMessage_Desired:
			select {
			case <-s.desired: // discard an older state that has not been applied yet
			default:
			}
			s.desired <- m.Desired
		case *apiv1.ControllerMessage_LogRequest:
			s.serveLog(ctx, m.LogRequest)
		case *apiv1.ControllerMessage_ReplaceProgram:
			s.a.startRestart(m.ReplaceProgram, s.bootID)
		default:
			err = errs.E(errs.Unimplemented, "session", "the leader sent %T, which this version does not support", m).
				WithHint("upgrade this node")
		}
		if err != nil {
			return err
		}
	}
}

// renewLease moves the keeper's deadline to one lease duration after the heartbeat was sent. It uses the boot clock,
// which keeps running while the machine is suspended.
func (s *session) renewLease(ctx context.Context, ack *apiv1.HeartbeatAck) error {
	if ack.GetNow() != nil {
		s.a.cfg.OnClusterTime(nodeclock.NewReading(ack.GetNow().AsTime(), time.Duration(ack.SentBoottime), s.a.cfg.Machine.Boottime(), ack.ClockConfirmed))
	}
	if api, ok := s.a.cfg.API.(interface{ LearnControlNodes([]string) }); ok && len(ack.ControlNodes) > 0 {
		s.a.wg.Go(func() { api.LearnControlNodes(ack.ControlNodes) }) // writes to the disk
	}
	if ack.Authorities > 0 {
		s.a.cfg.OnAuthorities(ack.Authorities)
	}
	lease := s.leaseDuration()
	if _, err := s.a.cfg.Keeper.SetDeadline(ctx, time.Duration(ack.SentBoottime)+lease); err != nil {
		return err
	}
	s.a.connected.CompareAndSwap(nil, new(time.Now()))
	wake.Up(s.renewed)
	s.mu.Lock()
	first := !s.ready
	s.ready = true
	s.lastAckAt = s.a.cfg.Machine.Boottime()
	s.mu.Unlock()
	if first {
		s.a.cfg.OnState("ready", "session established, keeper responding, policy loaded, heartbeat acknowledged")
	}
	return nil
}

// checkLeaderRelease refuses a leader that is too old for this agent. Only a later one lists the control nodes in the
// stream's header, which normally spares the request.
func (a *Agent) checkLeaderRelease(ctx context.Context, stream grpc.ClientStream) error {
	header, err := stream.Header()
	if err != nil || len(header.Get(apiclient.ControlNodesHeader)) > 0 {
		return err
	}
	return apiclient.RequireRelease(ctx, a.cfg.API)
}

// hello builds the Hello message, which describes the node and lists all known attempts.
func (a *Agent) hello(ctx context.Context) (*apiv1.Hello, error) {
	caps, err := a.cfg.Keeper.Capabilities(ctx)
	if err != nil {
		return nil, err
	}
	if !caps.Policies {
		return nil, errs.E(errs.Conflict, "open session", "this node's keeper or watchdog runs a release older than %s", feature.OldestPeer).
			WithHint("drain the node, and run `systemctl restart runink-watchdog runink-keeper runink-agent`")
	}
	h, err := a.cfg.Machine.Describe()
	if err != nil {
		return nil, fmt.Errorf("describe this node: %w", err)
	}
	h.Node, h.Version, h.ImageDigest, h.Jobs = a.cfg.Node, a.cfg.Version, a.cfg.Image, a.cfg.Jobs.Host
	h.NotEnforced, h.Failing, h.Program = a.notEnforced(caps), a.failingTasks(), a.restarts.State()
	h.Systems, h.Hooks = a.cfg.Jobs.Systems != "", a.cfg.Jobs.Hooks
	if a.cfg.submitOnly {
		h.Capacity, h.Jobs = &apiv1.Resources{}, false
	}
	if a.cfg.runsJobs() {
		if h.Capacity.Disk, err = a.jobs.ScratchCapacity(); err != nil {
			return nil, fmt.Errorf("describe this node: %w", err)
		}
		for _, daemon := range nfsdaemon.Running(a.cfg.Machine.Files()) {
			h.Features = append(h.Features, daemon.Feature)
		}
	}
	h.RoutableJobs = a.cfg.Jobs.Enabled() && a.cfg.Jobs.OwnUser == 0
	h.Gpus, h.GpuModels, h.Addresses = a.gpus.Kinds(), a.gpus.Models(), a.cfg.Addresses()
	h.WireguardKey = a.cfg.Network.PublicKey()
	h.Workers = true
	h.Features = append(h.Features, feature.NodeOutages, feature.NodePlanVersion5, feature.NodePlanVersion6)
	h.PipelineGpus, h.Streams, h.Links, h.PartialPeers = true, true, true, true // A leader of the previous release reads these.
	h.Slices = a.reporter.snapshot()
	a.reporter.skipDelay()
	a.reporter.notify()
	return h, nil
}
