package barn

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/wake"
)

// Leadership is a period during which this replica is the leader and has applied every write that earlier leaders
// acknowledged. Leader-only work, such as placement, granting leases and issuing certificates, starts when a
// Leadership begins and stops when the Leadership's context is cancelled.
//
// The context is cancelled soon after leadership is lost, but another replica may already be the leader by then. If
// an action must never be performed by two leaders, guard it with VerifyLeader, or use a command that is rejected
// when it comes from the old leader.
type Leadership struct {
	Term uint64 // Raft term; increases with each election
	ctx  context.Context
}

// Context returns a context that is cancelled when the leadership ends.
func (l Leadership) Context() context.Context { return l.ctx }

// leader tracks whether this replica is the leader, and runs leadership checks in batches.
type leader struct {
	raft   *raft.Raft
	acks   *ackTransport
	self   raft.ServerID
	scale  retry.Scale
	health *health

	elections chan bool          // Raft's leadership notifications
	diskHung  chan bool          // from the watchdog; true means that the disk is hung
	checks    chan chan<- error  // verification requests
	mu        sync.Mutex         // guards the fields below
	active    *Leadership        // nil if this replica is not the leader or is not ready yet
	cancel    context.CancelFunc // cancels the context of active
	changed   chan struct{}      // closed and replaced when active changes

	rounds atomic.Uint64 // number of heartbeat rounds that leadership checks have triggered
}

func newLeader(self raft.ServerID, acks *ackTransport, scale retry.Scale, h *health) *leader {
	return &leader{
		self: self, acks: acks, scale: scale, health: h,
		elections: make(chan bool, 16), diskHung: make(chan bool),
		checks: make(chan chan<- error), changed: make(chan struct{}),
	}
}

func (l *leader) set(active *Leadership, cancel context.CancelFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active == nil && active == nil {
		return
	}
	if l.cancel != nil {
		l.cancel()
	}
	l.active, l.cancel = active, cancel
	wake.All(&l.changed)
}

// current returns the active Leadership, or nil, and a channel that is closed when the active Leadership changes. It
// returns nil as soon as the Leadership's context is cancelled, even if trackElections has not cleared the
// Leadership yet. Otherwise a caller could see the cancellation and then be told that the same Leadership is still
// active.
func (l *leader) current() (*Leadership, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active != nil && l.active.ctx.Err() != nil {
		return nil, l.changed
	}
	return l.active, l.changed
}

// trackElections turns Raft's election results into Leaderships until ctx is cancelled. Each leadership starts with
// a barrier. Once an entry of the new term has been committed and applied on this replica, all entries committed by
// earlier leaders have been applied too.
func (l *leader) trackElections(ctx context.Context) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer l.set(nil, nil)
	stop := func() {}
	defer func() { stop() }()
	isLeader, hung := false, false
	for {
		select {
		case isLeader = <-l.elections:
		case hung = <-l.diskHung:
		case <-l.health.failed:
			isLeader = false
		case <-ctx.Done():
			return
		}
		stop()
		l.set(nil, nil)
		if isLeader && !hung && l.health.ok() {
			tctx, cancel := context.WithCancel(ctx)
			stop = cancel
			attempts.Go(func() { l.establish(tctx) })
		}
		if !l.health.ok() {
			return
		}
	}
}

// restart ends the active leadership. It returns when a new one has begun or this replica is no longer the leader.
func (l *leader) restart(ctx context.Context) {
	active, _ := l.current()
	if active == nil {
		return
	}
	select {
	case l.elections <- true:
		<-active.ctx.Done()
	case <-active.ctx.Done():
	}
	for l.health.ok() && l.raft.State() == raft.Leader {
		next, changed := l.current()
		if next != nil {
			return
		}
		select {
		case <-changed:
		case <-time.After(l.scale.Apply(leaseTimeout)): // poll, because changed is not closed if leadership is lost before the barrier
		case <-ctx.Done():
			return
		}
	}
}

// establish waits for the barrier and then publishes the new leadership, unless tctx is cancelled first.
func (l *leader) establish(tctx context.Context) {
	term := l.raft.CurrentTerm()
	for tctx.Err() == nil && l.raft.State() == raft.Leader {
		if err := await(tctx, l.raft.Barrier(l.scale.Apply(time.Second))); err != nil {
			if errors.Is(err, raft.ErrEnqueueTimeout) {
				continue // Raft is busy; the barrier did not enter the log
			}
			if errors.Is(err, raft.ErrLeadershipTransferInProgress) && retry.Sleep(tctx, l.scale.Apply(commitTimeout)) == nil {
				continue // if the transfer fails, this replica stays the leader without another election
			}
			return // no longer the leader; trackElections gets the next election result
		}
		// Terms only increase, and a replica becomes leader at most once per term. So if the term has not changed,
		// the barrier was committed in this term.
		if l.raft.State() != raft.Leader || l.raft.CurrentTerm() != term {
			return
		}
		ctx, cancel := context.WithCancel(tctx)
		l.set(&Leadership{Term: term, ctx: ctx}, cancel)
		return
	}
}

// verifyLeaderLoop runs leadership checks until ctx is cancelled. One check serves all requests that arrived before it
// began. Requests that arrive during a check wait for the next one.
func (l *leader) verifyLeaderLoop(ctx context.Context) {
	for {
		var waiting []chan<- error
		select {
		case w := <-l.checks:
			waiting = append(waiting, w)
		case <-ctx.Done():
			return
		}
		for more := true; more; {
			select {
			case w := <-l.checks:
				waiting = append(waiting, w)
			default:
				more = false
			}
		}
		err := l.check(ctx)
		for _, w := range waiting {
			w <- err
		}
	}
}

// check proves that this replica was the leader at some point after the call began.
func (l *leader) check(ctx context.Context) error {
	active, _ := l.current()
	if active == nil {
		return l.notLeader("verify leadership")
	}
	since := time.Now()
	ctx, cancel := context.WithTimeout(ctx, l.scale.Apply(heartbeatTimeout)*2)
	defer cancel()
	stop := context.AfterFunc(active.ctx, cancel)
	defer stop()
	for first := true; ; first = false {
		ok, changed := l.acks.hasQuorum(l.raft.GetConfiguration().Configuration().Servers, l.self, active.Term, since)
		if ok {
			break
		}
		if first {
			// VerifyLeader makes Raft send heartbeats early. Its result proves nothing (see ackTransport), and queues
			// behind writes to the log. While those are slow, the regular heartbeats complete the check.
			l.raft.VerifyLeader()
			l.rounds.Add(1)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return l.notLeader("verify leadership")
		}
	}
	// The term that the quorum confirmed must be the term of the active Leadership, whose barrier has been applied.
	if l.raft.State() != raft.Leader || l.raft.CurrentTerm() != active.Term || active.ctx.Err() != nil {
		return l.notLeader("verify leadership")
	}
	return nil
}

func (l *leader) notLeader(op string) error {
	_, id := l.raft.LeaderWithID()
	nl := &NotLeaderError{LeaderID: string(id)}
	if id == l.self { // elected but not ready yet, or partitioned without having noticed
		nl = &NotLeaderError{}
	}
	return errs.E(errs.Unavailable, op, "%w", nl).WithHint("try again; the control nodes may be electing a leader")
}

// await waits until a Raft future completes or ctx is cancelled. Raft never completes some futures when it shuts
// down, so the waiting goroutine may outlive the Barn. That goroutine holds no locks or other resources.
func await(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ID returns this replica's Raft ID.
func (b *Barn) ID() string { return b.id }

// IsLeader reports whether this replica currently believes that it is the leader and is ready.
func (b *Barn) IsLeader() bool {
	active, _ := b.leader.current()
	return active != nil
}

// Leader returns the Raft ID of the leader known to this replica, or "" if none is known.
func (b *Barn) Leader() string {
	_, id := b.raft.LeaderWithID()
	return string(id)
}

// Leadership returns this replica's active leadership, if it is the leader and is ready.
func (b *Barn) Leadership() (Leadership, bool) {
	active, _ := b.leader.current()
	if active == nil {
		return Leadership{}, false
	}
	return *active, true
}

// WaitLeadership blocks until this replica is the leader and is ready. To run code during each leadership:
//
//	for {
//		l, err := b.WaitLeadership(ctx)
//		if err != nil {
//			return err
//		}
//		lead(l.Context()) // returns when the context is cancelled
//	}
//
// Errors: ctx.Err(); errs.Unavailable with ErrClosed.
func (b *Barn) WaitLeadership(ctx context.Context) (Leadership, error) {
	for {
		active, changed := b.leader.current()
		if active != nil {
			return *active, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Leadership{}, ctx.Err()
		case <-b.done:
			return Leadership{}, closedError("wait for leadership")
		}
	}
}

// VerifyLeader proves that this replica's current Leadership was still valid at some point after the call began. It
// waits until a majority has acknowledged a request of the current term that was sent after the call. Concurrent
// calls share one round of requests.
//
// Errors: errs.Unavailable with *NotLeaderError; ctx.Err(); errs.Unavailable with ErrClosed.
func (b *Barn) VerifyLeader(ctx context.Context) error {
	w := make(chan error, 1)
	select {
	case b.leader.checks <- w:
	case <-ctx.Done():
		return ctx.Err()
	case <-b.done:
		return closedError("verify leadership")
	}
	select {
	case err := <-w:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-b.done:
		return closedError("verify leadership")
	}
}

// observeElections uses an observer's filter, because Raft calls it before the term can change again.
func (b *Barn) observeElections(onElected func(term uint64)) {
	b.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if o.Data == raft.Leader {
			onElected(o.Raft.CurrentTerm())
		}
		return false
	}))
}
