package runs

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/arch"
)

// AgentStream is the server side of AgentService.Session.
type AgentStream interface {
	Context() context.Context
	Recv() (*apiv1.AgentMessage, error)
	Send(*apiv1.ControllerMessage) error
}

// slicesPerEntry and bytesPerEntry keep a status entry well below barn.MaxEntry. The size of one slice's report is
// limited by its channel (slicechan.MaxPacket), so a single report always fits.
const (
	slicesPerEntry = 128
	bytesPerEntry  = 384 << 10
)

// maxAcked limits the number of acknowledged exits that a session remembers. The session repeats each
// acknowledgement until the agent confirms it. If the session drops an acknowledgement because of this limit, the
// agent reports the exit again in its next Hello, and the exit is acknowledged then.
const maxAcked = 4096

// session is the state of one agent's stream. Four goroutines share it: read, write, acknowledge (for heartbeats)
// and flush (for status reports). They all stop when one of them fails.
//
// No queue grows without bound. Only the newest heartbeat, the newest acknowledgement and the newest status of each
// slice are kept, and DesiredState is computed at the time it is sent.
type session struct {
	t    *term
	node string
	key  string // fingerprint of the key that opened the session
	boot string
	// program describes the agent's binary, from its Hello. It is nil on an appliance and for older agents.
	program *apiv1.Program
	end     context.CancelCauseFunc
	done    chan struct{} // closed when Session returns

	partialPeers bool // from the Hello

	beats       chan heartbeat // capacity 1; the newest heartbeat wins
	outboxReady chan struct{}  // capacity 1; signals that outbox is not empty
	reportReady chan struct{}  // capacity 1; signals that pending is not empty

	mu              sync.Mutex
	outbox          outbox
	pending         map[lifecycle.AttemptKey]*apiv1.SliceStatus
	progress        map[lifecycle.AttemptKey]*apiv1.SliceStatus // of running coordinators; see keepProgress
	seq             uint64                                      // sequence number of the newest report in pending
	healthy         *bool                                       // as last recorded in Barn; nil before the first heartbeat
	unhealthyReason string                                      // the reason, as last recorded in Barn
	agentKnows      map[lifecycle.AttemptKey]bool
	acked           []lifecycle.AttemptKey        // acknowledged exits that the agent has not confirmed yet
	ackedTo         uint64                        // total number of acknowledged exits, including all of acked
	ackedSet        map[lifecycle.AttemptKey]bool // acked as a set
}

type heartbeat struct {
	msg  *apiv1.Heartbeat
	recv time.Duration
}

type outbox struct {
	beat    *apiv1.HeartbeatAck
	status  uint64
	desired bool
	logs    []*apiv1.LogRequest
	replace *apiv1.ReplaceProgram
}

// Session serves an agent until the agent's stream ends, its lease expires or this replica stops being the leader.
// node and key come from the agent's certificate.
//
// Errors: errs.Unavailable if this replica is not the leader; errs.Fenced if the node has rebooted, was declared
// lost, or has opened a newer session.
func (m *Manager) Session(stream AgentStream, node, key string) error {
	const op = "open session"
	t, err := m.currentTerm(op)
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	switch {
	case hello == nil:
		return errs.E(errs.Invalid, op, "the first message is not Hello")
	case hello.Node != node:
		return errs.E(errs.Denied, op, "node %s identifies itself as %s", node, hello.Node).WithField("node")
	case hello.BootId == "":
		return errs.E(errs.Invalid, op, "the Hello message has no boot ID").WithField("boot_id")
	}
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	defer context.AfterFunc(t.ctx, func() {
		end(errs.E(errs.Unavailable, op, "this control node is no longer the leader").WithHint("try again"))
	})()
	s := &session{
		t: t, node: node, key: key, boot: hello.BootId, program: hello.Program, end: end, done: make(chan struct{}),
		beats: make(chan heartbeat, 1), outboxReady: make(chan struct{}, 1), reportReady: make(chan struct{}, 1),
		pending: map[lifecycle.AttemptKey]*apiv1.SliceStatus{}, agentKnows: map[lifecycle.AttemptKey]bool{}, ackedSet: map[lifecycle.AttemptKey]bool{},
		progress: map[lifecycle.AttemptKey]*apiv1.SliceStatus{}, partialPeers: hello.PartialPeers,
	}
	defer close(s.done)
	if err := t.attach(ctx, s); err != nil {
		return err
	}
	defer t.detach(s)
	if err := s.open(ctx, hello); err != nil {
		return err
	}
	err = s.serve(ctx, stream)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// open registers the session, first in the lease table and then in Barn. This order ensures that the node already
// has a lease when it becomes eligible for work.
func (s *session) open(ctx context.Context, hello *apiv1.Hello) error {
	v, err := s.t.m.localView(ctx)
	if err != nil {
		return err
	}
	key, busy, err := s.t.m.admittedKey(v, s.node)
	if err != nil {
		return err
	}
	if key != s.key {
		// Another machine joined under this name while the session was waiting to attach. Anything recorded here
		// would be attributed to the new machine.
		return errs.E(errs.Unavailable, "open session", "node %s has since joined with a different key", s.node).WithField("node").
			WithHint("try again; only the node's current key is accepted")
	}
	inherited := s.t.elected && s.t.leases.isInherited(s.node)
	if err := s.t.leases.grant(s.node, s.boot, key, busy, s.t.m.cfg.Clock.Now()); err != nil {
		return err
	}
	p := lifecycle.NodeHello{
		Node: s.node, Boot: s.boot, Key: key, Version: hello.Version, Image: hello.ImageDigest,
		Capacity: scheduler.ResourcesOf(hello.Capacity), NotEnforced: hello.NotEnforced, Failing: hello.Failing,
		Addresses: hello.Addresses, WireGuard: hello.WireguardKey,
	}
	for label, supported := range map[string]bool{
		model.LabelJobs: hello.Jobs, model.LabelSystems: hello.Systems, model.LabelHooks: hello.Systems && hello.Hooks,
		model.LabelGPUs: hello.PipelineGpus && len(hello.Gpus) > 0, model.LabelStreams: hello.Streams,
		model.LabelRoutable: hello.RoutableJobs, model.LabelLinks: hello.Links,
		model.LabelWorkers: hello.Workers && !(&model.NodeState{NotEnforced: hello.NotEnforced}).Unlinked(),
		model.LabelARM64:   hello.Program.GetSystem() == "linux/"+arch.ARM64,
	} {
		if supported && p.Labels == nil {
			p.Labels = map[string]string{}
		}
		if supported {
			p.Labels[label] = "true"
		}
	}
	for _, st := range hello.Slices {
		k := keyOf(st)
		p.KnownAttempts = append(p.KnownAttempts, k)
		s.agentKnows[k] = true
	}
	version := uint16(1)
	p.Capacity.Named = ""
	if len(hello.Gpus) > 0 && v.StateVersion() >= 2 {
		version, p.GPUs = 2, hello.Gpus
	}
	// After an election all nodes reconnect, and nearly all are unchanged. Only a node's first session in a term may
	// skip its entries, because an earlier session could have a proposal in flight that v does not show.
	if unchanged, err := p.AlreadyRecorded(v); err != nil {
		return err
	} else if unchanged && inherited {
		s.healthy = new(true)
	} else if err := s.t.m.proposeVersion(ctx, version, "node:"+s.node, lifecycle.CmdNodeSession, "", true, p, nil); err != nil {
		return err
	}
	s.t.m.log.Info("session opened", "node", s.node, "boot", s.boot, "slices", len(hello.Slices))
	s.addReport(&apiv1.StatusReport{Slices: hello.Slices})
	if s.partialPeers || busy || len(hello.Slices) > 0 || !s.t.isLargeCluster() {
		s.queueDesired()
	} else { // After an election all nodes reconnect at once. Grant their leases first, and send complete lists to idle nodes later.
		s.t.peers.sendLater(s)
	}
	return nil
}

func (s *session) serve(ctx context.Context, stream AgentStream) error {
	tm := s.t.m.cfg.Timing
	if err := send(ctx, stream, &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_Welcome{Welcome: &apiv1.Welcome{
		LeaseMs: tm.Lease.Milliseconds(), KillMs: tm.Kill.Milliseconds(), HeartbeatMs: max(1, (tm.Lease / 5).Milliseconds()),
	}}}); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.write(ctx, stream) })
	g.Go(func() error { return s.acknowledge(ctx) })
	g.Go(func() error { return s.flush(ctx) })
	// The reader goroutine exits when the stream ends. That happens only after this handler returns, so serve cannot
	// wait for the reader.
	read := make(chan error, 1)
	go func() { read <- s.read(stream) }()
	g.Go(func() error {
		select {
		case err := <-read:
			if err == nil {
				err = io.EOF
			}
			return err
		case <-ctx.Done():
			return nil
		}
	})
	err := g.Wait()
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// read receives and dispatches messages until the stream ends.
func (s *session) read(stream AgentStream) error {
	for {
		msg, err := stream.Recv()
		if err != nil {
			return err
		}
		switch {
		case msg.GetHeartbeat() != nil:
			b := heartbeat{msg.GetHeartbeat(), s.t.m.cfg.Clock.Now()}
			if now := b.msg.GetNow(); now != nil {
				s.t.m.RecordClock(s.node, now.AsTime(), b.msg.ClockConfirmed)
			}
			select {
			case <-s.beats: // drop an older heartbeat that has not been handled yet
			default:
			}
			s.beats <- b
		case msg.GetStatus() != nil:
			s.addReport(msg.GetStatus())
		case msg.GetForgotten() != nil:
			s.handleForgotten(msg.GetForgotten().AcknowledgedTo)
		case msg.GetLogRefusal() != nil:
			if r := s.t.logs.get(msg.GetLogRefusal().Id, s.node); r != nil {
				r.refuse(msg.GetLogRefusal().Error)
			}
		default:
			return errs.E(errs.Invalid, "read session", "unexpected message")
		}
	}
}

// acknowledge responds to heartbeats. Each response follows a leadership check that began after the heartbeat was
// received.
func (s *session) acknowledge(ctx context.Context) error {
	for {
		var b heartbeat
		select {
		case b = <-s.beats:
		case <-ctx.Done():
			return nil
		}
		s.t.batchHeartbeats(ctx)
		if err := s.t.m.cfg.Barn.VerifyLeader(ctx); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		if err := s.t.leases.renew(s.node, s.boot, b.recv); err != nil {
			return err
		}
		s.mu.Lock()
		s.outbox.beat = &apiv1.HeartbeatAck{Seq: b.msg.Seq, SentBoottime: b.msg.SentBoottime}
		healthChanged := s.healthy == nil || *s.healthy != b.msg.Healthy || s.unhealthyReason != b.msg.UnhealthyReason
		s.mu.Unlock()
		s.wakeWriter()
		if !healthChanged {
			continue
		}
		if err := s.t.m.propose(ctx, "node:"+s.node, lifecycle.CmdNodeHealth, "", true, lifecycle.NodeCondition{
			Node: s.node, Boot: s.boot, Healthy: b.msg.Healthy, Reason: b.msg.UnhealthyReason,
		}, nil); err != nil {
			return err
		}
		s.mu.Lock()
		s.healthy, s.unhealthyReason = &b.msg.Healthy, b.msg.UnhealthyReason
		s.mu.Unlock()
	}
}

// addReport merges a status report into the reports that are waiting to be recorded.
func (s *session) addReport(r *apiv1.StatusReport) {
	s.mu.Lock()
	for _, st := range r.Slices {
		k := keyOf(st)
		if old := s.pending[k]; old != nil && old.Phase == model.SliceExited {
			continue // an exit is final, regardless of the order in which reports arrive
		}
		s.pending[k] = st
	}
	s.seq = max(s.seq, r.Seq)
	s.mu.Unlock()
	signal(s.reportReady)
}

// flush records the pending reports in Barn once per report interval. It uses one entry, or several if the reports
// are large. flush acknowledges a status report only after the interval has passed. This throttles the agent,
// because an agent does not send another report until the previous one is acknowledged.
func (s *session) flush(ctx context.Context) error {
	for {
		select {
		case <-s.reportReady:
		case <-ctx.Done():
			return nil
		}
		s.mu.Lock()
		all, seq := s.pending, s.seq
		s.pending = map[lifecycle.AttemptKey]*apiv1.SliceStatus{}
		s.mu.Unlock()
		if err := s.record(ctx, all); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err // the agent opens a new session and reports everything again
		}
		s.mu.Lock()
		for k, st := range all {
			if st.Phase == model.SliceExited && !s.ackedSet[k] {
				s.acked = append(s.acked, k)
				s.ackedTo++
				s.ackedSet[k] = true
				s.outbox.desired = true
			}
		}
		s.dropAcked(len(s.acked) - maxAcked)
		s.mu.Unlock()
		s.wakeWriter()
		select {
		case <-s.t.m.cfg.Clock.After(s.t.reportInterval()):
		case <-ctx.Done():
			return nil
		}
		s.mu.Lock()
		s.outbox.status = seq
		s.mu.Unlock()
		s.wakeWriter()
	}
}

// handleForgotten drops the exit acknowledgements up to the given sequence number. The agent receives that number in
// a DesiredState, and sends it back once it has cleaned up after those slices.
func (s *session) handleForgotten(ackedTo uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first := s.ackedTo - uint64(len(s.acked)) + 1; ackedTo >= first && ackedTo <= s.ackedTo {
		s.dropAcked(int(ackedTo - first + 1))
	}
}

// dropAcked drops the oldest n acknowledgements. The caller must hold mu.
func (s *session) dropAcked(n int) {
	if n <= 0 {
		return
	}
	for _, k := range s.acked[:n] {
		delete(s.ackedSet, k)
	}
	s.acked = slices.Delete(s.acked, 0, n)
}

func (s *session) record(ctx context.Context, all map[lifecycle.AttemptKey]*apiv1.SliceStatus) error {
	v, err := s.t.m.localView(ctx)
	if err != nil {
		return err
	}
	version := min(v.StateVersion(), 2)
	reports := make([]lifecycle.SliceReport, 0, len(all))
	for _, st := range all {
		if kept, err := s.keepProgress(v, st); err != nil {
			return err
		} else if kept {
			continue
		}
		r := fromStatus(st, v.StateVersion())
		if spec, ok, err := s.t.m.tables.Specs.Get(v, model.SpecPrefix+st.Run); err != nil {
			return err
		} else if ok && spec.Trace != nil {
			r.Times = nodeTimesOf(st)
		}
		reports = append(reports, r)
	}
	slices.SortFunc(reports, func(a, b lifecycle.SliceReport) int { return compareReports(&a, &b) })
	for len(reports) > 0 {
		n, err := entryBatchSize(reports)
		if err != nil {
			return err
		}
		batch := reports[:n]
		reports = reports[n:]
		if err := s.t.m.proposeVersion(ctx, version, "node:"+s.node, lifecycle.CmdStatus, "", true, lifecycle.StatusReport{Node: s.node, Boot: s.boot, Slices: batch}, nil); err != nil {
			return err
		}
	}
	return nil
}

// entryBatchSize returns how many of the leading reports fit into one entry. The result is at least 1.
func entryBatchSize(reports []lifecycle.SliceReport) (int, error) {
	size := 0
	for i := range reports {
		b, err := json.Marshal(&reports[i])
		if err != nil {
			return 0, errs.E(errs.Internal, "encode "+lifecycle.CmdStatus, "%w", err)
		}
		size += len(b)
		if i == slicesPerEntry || i > 0 && size > bytesPerEntry {
			return i, nil
		}
	}
	return len(reports), nil
}

// write sends the contents of the outbox.
func (s *session) write(ctx context.Context, stream AgentStream) error {
	for {
		select {
		case <-s.outboxReady:
		case <-ctx.Done():
			return nil
		}
		s.mu.Lock()
		o := s.outbox
		s.outbox = outbox{}
		s.mu.Unlock()
		var msgs []*apiv1.ControllerMessage
		if o.beat != nil { // sent first, because the node's lease depends on it
			if m := s.t.m; s.node != m.cfg.Node {
				o.beat.Now, o.beat.ClockConfirmed = timestamppb.Now(), m.cfg.ClockConfirmed()
			}
			o.beat.Authorities = s.t.m.cfg.CAGeneration()
			msgs = append(msgs, &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_HeartbeatAck{HeartbeatAck: o.beat}})
		}
		if o.status > 0 {
			msgs = append(msgs, &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_StatusAck{StatusAck: &apiv1.StatusAck{Seq: o.status}}})
		}
		if o.desired {
			d, err := s.desired(ctx)
			if err != nil {
				return err
			}
			msgs = append(msgs, &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_Desired{Desired: d}})
		}
		for _, l := range o.logs {
			msgs = append(msgs, &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_LogRequest{LogRequest: l}})
		}
		if o.replace != nil {
			msgs = append(msgs, &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_ReplaceProgram{ReplaceProgram: o.replace}})
		}
		for _, msg := range msgs {
			if err := send(ctx, stream, msg); err != nil {
				return err
			}
		}
	}
}

// send sends one message, or gives up when ctx is done. If an agent has stopped reading, a gRPC Send blocks until
// the stream ends, and the stream ends only when the handler returns. A blocked Send must not keep the session
// alive, because the node's next session cannot start, and the leader cannot finish its term, until this session has
// ended. When the handler returns, gRPC aborts the abandoned Send. No further message is sent.
func send(ctx context.Context, stream AgentStream, msg *apiv1.ControllerMessage) error {
	sent := make(chan error, 1)
	go func() { sent <- stream.Send(msg) }()
	select {
	case err := <-sent:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// queueDesired makes the writer compute and send a new DesiredState.
func (s *session) queueDesired() {
	s.mu.Lock()
	s.outbox.desired = true
	s.mu.Unlock()
	s.wakeWriter()
}

func (s *session) requestLog(r *apiv1.LogRequest) {
	s.mu.Lock()
	s.outbox.logs = append(s.outbox.logs, r)
	s.mu.Unlock()
	s.wakeWriter()
}

func (s *session) wakeWriter() { signal(s.outboxReady) }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
