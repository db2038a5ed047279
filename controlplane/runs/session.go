package runs

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/wake"
)

// AgentStream is the server side of AgentService.Session.
type AgentStream interface {
	Context() context.Context
	Recv() (*apiv1.AgentMessage, error)
	Send(*apiv1.ControllerMessage) error
}

// maxArrivals is how many nodes without a lease open their sessions at a time. That is enough to share disk writes.
// More would only delay the entries of the nodes that are running slices.
const maxArrivals = 32

// session is the state of one agent's stream. Five goroutines share it: read, write, acknowledge (for heartbeats),
// recordHealth and flush (for status reports). They all stop when one of them fails.
//
// No queue grows without bound. Only the newest heartbeat, the newest acknowledgement and the newest status of each
// slice are kept, and DesiredState is computed at the time it is sent.
type session struct {
	t    *term
	node string
	key  string // fingerprint of the key that opened the session
	boot string
	// program describes the agent's binary, from its Hello. It is nil on an appliance.
	program *apiv1.Program
	end     context.CancelCauseFunc
	done    chan struct{} // closed when Session returns

	opened  time.Time
	heardAt atomic.Pointer[time.Time] // when the Hello or the latest heartbeat arrived

	longLease bool
	// lastHealth has the health that is in Barn or on its way there, or is nil. After open, only acknowledge uses it.
	lastHealth *apiv1.Heartbeat

	beats       chan heartbeat        // capacity 1; the newest heartbeat wins
	health      chan *apiv1.Heartbeat // capacity 1; the newest change of health wins
	outboxReady chan struct{}         // capacity 1; signals that outbox is not empty
	reportReady chan struct{}         // capacity 1; signals that pending is not empty

	mu         sync.Mutex
	outbox     outbox
	pending    map[lifecycle.AttemptKey]*apiv1.SliceStatus
	progress   map[lifecycle.AttemptKey]*apiv1.SliceStatus // of running coordinators; see keepProgress
	seq        uint64                                      // sequence number of the newest report in pending
	agentKnows map[lifecycle.AttemptKey]bool
	acked      []lifecycle.AttemptKey        // acknowledged exits that the agent has not confirmed yet
	ackedTo    uint64                        // total number of acknowledged exits, including all of acked
	ackedSet   map[lifecycle.AttemptKey]bool // acked as a set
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
	if err := checkRelease(hello); err != nil {
		return errs.Wrap(op, err)
	}
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	defer context.AfterFunc(t.ctx, func() {
		end(errs.E(errs.Unavailable, op, "this control node is no longer the leader").WithHint("try again"))
	})()
	s := &session{
		t: t, node: node, key: key, boot: hello.BootId, program: hello.Program, end: end, done: make(chan struct{}),
		beats: make(chan heartbeat, 1), health: make(chan *apiv1.Heartbeat, 1), outboxReady: make(chan struct{}, 1), reportReady: make(chan struct{}, 1),
		pending: map[lifecycle.AttemptKey]*apiv1.SliceStatus{}, agentKnows: map[lifecycle.AttemptKey]bool{}, ackedSet: map[lifecycle.AttemptKey]bool{},
		progress: map[lifecycle.AttemptKey]*apiv1.SliceStatus{}, opened: time.Now(),
	}
	s.heardAt.Store(new(time.Now()))
	defer close(s.done)
	if err := s.refuseDuplicate(ctx, hello); err != nil {
		return err
	}
	if err := t.attach(ctx, s); err != nil {
		return err
	}
	defer t.detach(s)
	if err := s.open(ctx, hello); err != nil {
		return err
	}
	welcome, err := s.welcome(ctx, hello)
	if err != nil {
		return err
	}
	err = s.serve(ctx, stream, welcome)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// open registers the session, first in the lease table and then in Barn. This order ensures that the node already
// has a lease when it becomes eligible for work.
func (s *session) open(ctx context.Context, hello *apiv1.Hello) (err error) {
	reconnecting := s.t.leases.isHeldBy(s.node, s.boot)
	if !reconnecting {
		select {
		case s.t.m.arrivals <- struct{}{}:
			defer func() { <-s.t.m.arrivals }()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	v, err := s.t.m.localView(ctx)
	if err != nil {
		return err
	}
	key, exclusive, err := s.t.m.admittedKey(v, s.node)
	if err != nil {
		return err
	}
	if key != s.key {
		// Another machine joined under this name while the session was waiting to attach. Anything recorded here
		// would be attributed to the new machine.
		return errs.E(errs.Unavailable, "open session", "node %s has since joined with a different key", s.node).WithField("node").
			WithHint("try again; only the node's current key is accepted")
	}
	undoGrant, err := s.t.leases.grant(s.node, s.boot, key, exclusive, s.t.m.cfg.Clock.Now())
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			undoGrant()
		}
	}()
	p := lifecycle.NodeHello{
		Node: s.node, Boot: s.boot, Key: key, Version: hello.Version, Image: hello.ImageDigest,
		Capacity: scheduler.ResourcesOf(hello.Capacity), NotEnforced: hello.NotEnforced, Failing: hello.Failing,
		Addresses: hello.Addresses, WireGuard: hello.WireguardKey, Labels: announcedLabels(hello),
	}
	for _, st := range hello.Slices {
		k := keyOf(st)
		p.KnownAttempts = append(p.KnownAttempts, k)
		s.agentKnows[k] = true
	}
	p.Capacity.Named = ""
	p.GPUs, p.GPUModels = hello.Gpus, hello.GpuModels
	if s.longLease = s.t.grantsLongLeases(v); s.longLease {
		s.t.leases.lengthen()
		p.LongLease = true
	}
	// After an election or an overload all nodes reconnect, and nearly all are unchanged. They need no entries, unless
	// an earlier session could have a proposal in flight that v does not show.
	_, uncertain := s.t.uncertain.Load(s.node)
	if unchanged, err := p.AlreadyRecorded(v); err != nil {
		return err
	} else if unchanged && reconnecting && s.t.elected && !uncertain {
		s.lastHealth = &apiv1.Heartbeat{Healthy: true}
	} else if err := s.propose(ctx, lifecycle.CmdNodeSession, p); err != nil {
		return err
	}
	s.t.massLoss.forget(s.node)
	s.t.m.log.Info("session opened", "node", s.node, "boot", s.boot, "slices", len(hello.Slices))
	s.addReport(&apiv1.StatusReport{Slices: hello.Slices})
	s.queueDesired()
	return nil
}

// propose submits a command on behalf of the node.
func (s *session) propose(ctx context.Context, kind string, payload any) error {
	err := s.t.m.propose(ctx, "node:"+s.node, kind, "", true, payload, nil)
	if err != nil {
		s.t.uncertain.Store(s.node, true)
	}
	return err
}

func (s *session) serve(ctx context.Context, stream AgentStream, welcome *apiv1.Welcome) error {
	if err := send(ctx, stream, &apiv1.ControllerMessage{Message: &apiv1.ControllerMessage_Welcome{Welcome: welcome}}); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.write(ctx, stream) })
	g.Go(func() error { return s.acknowledge(ctx) })
	g.Go(func() error { return s.recordHealth(ctx) })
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
			s.heardAt.Store(new(time.Now()))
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
		if err := s.reopenForLongLease(ctx); err != nil {
			return ignoreIfDone(ctx, err)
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
		s.mu.Unlock()
		s.wakeWriter()
		if last := s.lastHealth; last == nil || last.Healthy != b.msg.Healthy || last.UnhealthyReason != b.msg.UnhealthyReason {
			s.lastHealth = b.msg
			select {
			case <-s.health:
			default:
			}
			s.health <- b.msg
		}
	}
}

// recordHealth records changes of the node's health. It is separate from acknowledge, so that a node does not lose its
// lease while the Raft log is busy.
func (s *session) recordHealth(ctx context.Context) error {
	for {
		select {
		case b := <-s.health:
			condition := lifecycle.NodeCondition{Node: s.node, Boot: s.boot, Healthy: b.Healthy, Reason: b.UnhealthyReason}
			if err := s.propose(ctx, lifecycle.CmdNodeHealth, condition); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// write sends the contents of the outbox.
func (s *session) write(ctx context.Context, stream AgentStream) error {
	var sentControlNodes []string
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
			if current := s.t.m.cfg.ControlNodes(); !slices.Equal(current, sentControlNodes) {
				o.beat.ControlNodes, sentControlNodes = current, current
			}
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

func (s *session) wakeWriter() { wake.Up(s.outboxReady) }
