package barn

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/iolock"
	"github.com/runink/runink/internal/retry"
)

// Config configures a replica. Fields are required unless they are marked optional.
type Config struct {
	// ID permanently identifies this replica in the Raft group. It consists of the node name and the disk
	// generation.
	ID string
	// Dir holds the log, tables and snapshots. It is created if it does not exist. Only one process may use it at a
	// time.
	Dir string
	// Registry holds all command handlers. It must not be modified after Open.
	Registry *Registry
	// Transport configures the connections to the other replicas.
	Transport Transport
	// Recovery is optional.
	Recovery *Recovery
	// HadState is set if the replica has stored entries before, so that an empty Dir means that they were lost. Optional.
	HadState bool
	// TimeScale multiplies every timeout. Optional; the default is 1.
	TimeScale retry.Scale
	// Logger is optional.
	Logger *slog.Logger
	// Fatal is called at most once, from any goroutine, with the reason why this replica cannot continue. It must
	// terminate the process. If it returns, the failing goroutine exits, the replica stops serving requests, and the
	// caller must close it. Optional; by default the error is logged and the process calls os.Exit(1).
	Fatal func(error)
	// Disk lets tests inject disk faults. Optional.
	Disk Disk
	// OnElected is called on Raft's goroutine when this replica wins an election. Optional, for tests.
	OnElected func(term uint64)
	// DiskReserve is the number of bytes that must be free, in addition to the space for the next snapshot, for a
	// command to be accepted. An Essential command needs only a quarter of that total, or space in the log's last
	// segment. Optional; the default is 64 MiB.
	DiskReserve uint64
	// DiskTimeout is how long a log write may take before this replica gives up leadership. Optional; the default
	// is 2 s multiplied by TimeScale. It can be set separately because shorter election timeouts do not make the
	// disk any faster.
	DiskTimeout time.Duration
	// SegmentSize is the size of a log segment in bytes. Segments are preallocated in full. Optional; the default is
	// 16 MiB.
	SegmentSize int
	// SnapshotEvery is the number of entries after which a new snapshot is due, and roughly the number of entries
	// that the log retains. A large state raises it (see snapshotThreshold). Optional; the default is 8192.
	SnapshotEvery uint64
}

// Raft's timeouts, before TimeScale is applied. A follower that receives nothing for heartbeatTimeout starts an
// election. A leader that cannot reach a majority for leaseTimeout steps down.
const (
	heartbeatTimeout   = time.Second
	leaseTimeout       = heartbeatTimeout // the maximum; a needless election is expensive in a large cluster
	commitTimeout      = 50 * time.Millisecond
	snapshotInterval   = 30 * time.Second
	defaultDiskTimeout = 2 * time.Second // see Config.DiskTimeout
	hangCheckInterval  = 100 * time.Millisecond
	freeSpaceInterval  = time.Second
	snapshotsKept      = 2
	maxAppendEntries   = 256 // entries per append request
)

// Barn is one replica of the store. All methods are safe for concurrent use.
type Barn struct {
	id     string
	dir    string
	scale  retry.Scale
	log    *slog.Logger
	health *health
	disk   *Disk

	tables *tables
	store  *logStore
	snaps  snapshotStore
	acks   *ackTransport
	fsm    *fsm
	raft   *raft.Raft
	leader *leader

	started    atomic.Bool             // raft is set
	rebuild    atomic.Pointer[rebuild] // nil unless the replica is being rebuilt
	repair     atomic.Pointer[Repair]
	quarantine *quarantine // nil unless it has started during a rebuild
	hash       atomic.Pointer[hashResult]
	comparing  chan struct{} // full during a comparison
	ordering   iolock.Mutex  // held by Rebuild
	purging    iolock.Mutex  // held by Purge

	proposals proposalQueue
	restoreMu iolock.Mutex // proposals hold the read lock, so the state cannot change during a restore

	diskTimeout    time.Duration // see Config.DiskTimeout
	reserve        uint64
	freeBytes      atomic.Uint64 // free disk space at the last check
	diskBytes      atomic.Uint64
	freeSpaceMu    sync.Mutex // serializes refreshFreeSpace
	lastBallastErr string     // error from the last attempt to create the ballast file, kept to avoid logging it again

	closeOnce sync.Once
	closeErr  error
	done      chan struct{} // closed when Close begins
	stop      context.CancelFunc
	wg        sync.WaitGroup
}

// Open starts a replica from the state on its disk. A new replica stays idle until Bootstrap is called or a leader
// adds it to a group. ctx applies only to opening; call Close to stop the replica.
//
// Errors: errs.Invalid (bad configuration), errs.Conflict (the directory is in use), errs.Corrupt (the replica is
// damaged, and cannot begin a rebuild), errs.Unimplemented (the files were written by a newer release), errs.Unavailable (the port cannot be
// opened).
func Open(ctx context.Context, c Config) (*Barn, error) {
	const op = "open barn"
	switch {
	case c.ID == "":
		return nil, errs.E(errs.Invalid, op, "replica ID is required").WithField("id")
	case c.Dir == "":
		return nil, errs.E(errs.Invalid, op, "replica directory is required").WithField("dir")
	case c.Registry == nil:
		return nil, errs.E(errs.Invalid, op, "command registry is required").WithField("registry")
	case c.TimeScale < 0:
		return nil, errs.E(errs.Invalid, op, "%v is not positive", c.TimeScale).WithField("time_scale")
	}
	setDefaults(&c)
	b := &Barn{
		id: c.ID, dir: c.Dir, scale: c.TimeScale, log: c.Logger,
		health: newHealth(c.Fatal, c.Logger), disk: &c.Disk, reserve: c.DiskReserve, diskTimeout: c.DiskTimeout,
		done: make(chan struct{}), comparing: make(chan struct{}, 1),
	}
	b.hash.Store(new(hashResult))
	if err := b.open(ctx, &c); err != nil {
		b.closeResources()
		return nil, err
	}
	b.start()
	return b, nil
}

func setDefaults(c *Config) {
	if c.TimeScale == 0 {
		c.TimeScale = 1
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	c.Logger = c.Logger.With("replica", c.ID)
	if c.Fatal == nil {
		c.Fatal = func(error) { os.Exit(1) } // the error has already been logged
	}
	if c.DiskTimeout == 0 {
		c.DiskTimeout = c.TimeScale.Apply(defaultDiskTimeout)
	}
	if c.DiskReserve == 0 {
		c.DiskReserve = 64 << 20
	}
	if c.SegmentSize == 0 {
		c.SegmentSize = 16 << 20
	}
	if c.SnapshotEvery == 0 {
		c.SnapshotEvery = 8192
	}
}

func (b *Barn) open(ctx context.Context, c *Config) (err error) {
	const op = "open barn"
	if err := b.openOrRebuildStorage(c); err != nil {
		return err
	}
	if c.Recovery != nil {
		if err := b.appendRecovery(c.Recovery); err != nil {
			return err
		}
	}
	trans, err := c.Transport.open(ctx, c.ID, c.TimeScale, c.Logger)
	if err != nil {
		return err
	}
	b.acks = newAckTransport(trans)
	b.leader = newLeader(raft.ServerID(c.ID), b.acks, c.TimeScale, b.health)
	reporting := newReportingTransport(b)
	trans = reporting
	if b.rebuild.Load() != nil {
		b.quarantine = &quarantine{reportingTransport: reporting, admitted: make(chan raft.RPC)}
		trans = b.quarantine
	}
	log := guardedLog{batchingLogStore{b.store, &b.proposals}, b}
	if b.raft, err = raft.NewRaft(b.raftConfig(c), b.fsm, log, voteGuard{b.store, b}, b.snaps, trans); err != nil {
		return errs.E(errs.Corrupt, op, "raft: %w", err)
	}
	if c.OnElected != nil {
		b.observeElections(c.OnElected)
	}
	b.started.Store(true)
	b.leader.raft = b.raft
	b.proposals.apply = func(data []byte) raft.ApplyFuture { return b.raft.Apply(data, 0) }
	return nil
}

func (b *Barn) raftConfig(c *Config) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.ID)
	rc.HeartbeatTimeout = c.TimeScale.Apply(heartbeatTimeout)
	rc.ElectionTimeout = rc.HeartbeatTimeout
	rc.LeaderLeaseTimeout = c.TimeScale.Apply(leaseTimeout)
	rc.CommitTimeout = max(c.TimeScale.Apply(commitTimeout), time.Millisecond) // also the interval at which an idle leader sends its commit index to followers
	rc.MaxAppendEntries = maxAppendEntries
	rc.BatchApplyCh = true
	rc.NoSnapshotRestoreOnStart = true // the tables already contain the state; see reconcile
	rc.NoLegacyTelemetry = true
	rc.ShutdownOnRemove = false // a removed node may be added again without a restart
	rc.SnapshotThreshold = c.SnapshotEvery
	rc.TrailingLogs = c.SnapshotEvery
	rc.SnapshotInterval = c.TimeScale.Apply(snapshotInterval)
	rc.NotifyCh = b.leader.elections
	rc.Logger = newHCLogger(c.Logger)
	return rc
}

func (b *Barn) start() {
	ctx, stop := context.WithCancel(context.Background())
	b.stop = stop
	b.refreshFreeSpace()
	b.wg.Go(func() { b.fsm.flushLoop(ctx) })
	b.wg.Go(func() { b.leader.trackElections(ctx) })
	b.wg.Go(func() { b.leader.verifyLeaderLoop(ctx) })
	b.wg.Go(func() { b.watchDisk(ctx) })
	b.wg.Go(func() { b.watchFreeSpace(ctx) })
	b.wg.Go(func() { b.handOverLoop(ctx) })
	b.wg.Go(func() { b.paceSnapshots(ctx) })
	b.wg.Go(func() { b.scrubLoop(ctx) })
	b.wg.Go(func() { b.hashLoop(ctx) })
	b.wg.Go(func() { b.compareLoop(ctx) })
	if b.quarantine != nil {
		b.wg.Go(func() { b.quarantine.relay(ctx) })
		b.wg.Go(func() { b.finishRebuild(ctx) })
	} else if b.isSoleVoter() {
		b.wg.Go(b.triggerElection)
	}
}

// Close stops the replica. If it returns nil, all applied entries have been written to the tables. For a fast
// failover, a leader should call TransferLeadership first. Later calls return the same result as the first.
func (b *Barn) Close() error {
	b.closeOnce.Do(func() {
		b.log.Debug("closing barn")
		close(b.done)
		err := b.raft.Shutdown().Error() // shut down Raft first, so that no more entries are applied
		b.stop()
		b.wg.Wait()
		if b.health.ok() && err == nil {
			err = b.fsm.tryFlush()
		}
		b.closeErr = errors.Join(err, b.closeResources())
	})
	return b.closeErr
}

// closeResources closes everything that open opened.
func (b *Barn) closeResources() (err error) {
	if b.raft == nil && b.acks != nil {
		err = b.acks.Close()
	}
	if b.store != nil {
		err = errors.Join(err, b.store.close())
	}
	if b.tables != nil {
		err = errors.Join(err, b.tables.close())
	}
	return err
}

func (b *Barn) isClosed() bool {
	select {
	case <-b.done:
		return true
	case <-b.health.failed:
		return true
	default:
		return false
	}
}

// cancelOnClose returns a child of ctx that is also cancelled when the replica is closed or fails.
func (b *Barn) cancelOnClose(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-b.done:
		case <-b.health.failed:
		case <-ctx.Done():
		}
		cancel()
	}()
	return ctx, cancel
}

// View returns a read-only view of the state, with the consistency that mode specifies.
//
// Errors: a Linearizable read returns the errors of VerifyLeader. A Stale read can only fail with errs.Unavailable
// wrapping ErrClosed.
func (b *Barn) View(ctx context.Context, mode ReadMode) (View, error) {
	if b.isClosed() {
		return View{}, closedError("read")
	}
	if d := draftOf(ctx); d != nil {
		return d.View(), nil
	}
	if mode == Linearizable {
		// There is no need to wait for a log index, because this replica's state already contains every acknowledged
		// write. The leadership check proves that no later leader had acknowledged a write when the check began.
		// This replica applied all writes from earlier terms when it became leader (raft.Barrier). It makes its own
		// writes visible to readers before it acknowledges them.
		if err := b.VerifyLeader(ctx); err != nil {
			return View{}, err
		}
	}
	return View{b.fsm.published.Load()}, nil
}

// Propose replicates and applies a command, and returns the handler's result. It succeeds only after a majority has
// stored the command on disk and this replica has applied it.
//
// Errors:
//   - the handler's error, with its kind, field and hint
//   - errs.Unavailable with *NotLeaderError: the command was not proposed
//   - errs.Timeout with ErrUnknownOutcome: the command may still be applied; retry it with the same request ID
//   - errs.Exhausted: the disk is nearly full
//   - errs.Invalid: the command cannot be encoded or is too large
//   - errs.Unimplemented: this release has no handler for the command
//   - errs.Conflict: the cluster's state version is too low for the command
func (b *Barn) Propose(ctx context.Context, c Command) (Result, error) {
	const op = "propose"
	reg, ok := b.fsm.reg.lookup(c.Kind, c.Version)
	if !ok {
		return Result{}, errs.E(errs.Unimplemented, op, "no handler for version %d", c.Version).WithField(c.Kind)
	}
	if err := reg.checkStateVersion(c.Kind, b.fsm.version); err != nil {
		return Result{}, err
	}
	if d := draftOf(ctx); d != nil {
		return d.propose(ctx, reg.run, c)
	}
	c.Essential = c.Essential || ctx.Value(essentialKey{}) != nil
	if len(c.Request) == 0 && c.RequestID != "" {
		c.Request = requestDigest(ctx, b.fsm.published.Load().kv, c.Principal, c.RequestID)
	}
	data, err := c.encode()
	if err != nil {
		return Result{}, err
	}
	b.restoreMu.RLock()
	defer b.restoreMu.RUnlock()
	return b.propose(ctx, &c, data)
}

// propose replicates the encoded command. The caller must hold b.restoreMu.
func (b *Barn) propose(ctx context.Context, c *Command, data []byte) (Result, error) {
	const op = "propose"
	// Check ctx after waiting for any restore, because a restore cancels the leader's context. Commands issued under
	// that context must not be applied to the restored state.
	if err := ctx.Err(); err != nil {
		return Result{}, errs.E(errs.Timeout, op, "not proposed: %w", err)
	}
	if b.isClosed() {
		return Result{}, closedError(op)
	}
	if b.raft.State() != raft.Leader {
		return Result{}, b.leader.notLeader(op)
	}
	if err := b.checkFreeSpace(c); err != nil {
		return Result{}, err
	}
	p := b.proposals.add(data)
	select {
	case err := <-p.done:
		if err != nil {
			return Result{}, b.proposeError(err)
		}
	case <-ctx.Done():
		if b.proposals.drop(p) {
			return Result{}, errs.E(errs.Timeout, op, "not proposed: %w", ctx.Err())
		}
		return Result{}, unknownOutcomeError(op, ctx.Err())
	case <-b.done:
		return Result{}, unknownOutcomeError(op, ErrClosed)
	case <-b.health.failed:
		return Result{}, unknownOutcomeError(op, ErrClosed)
	}
	r, ok := p.future.Response().(applyResult)
	if !ok {
		return Result{}, errs.E(errs.Internal, op, "entry %d returned no result", p.future.Index())
	}
	return r.res, r.err
}

func (b *Barn) proposeError(err error) error {
	const op = "propose"
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return b.leader.notLeader(op) // the command never entered the log
	default: // lost leadership, restore, shutdown or a log error: the command may be in the log
		return unknownOutcomeError(op, err)
	}
}

func unknownOutcomeError(op string, err error) error {
	return errs.E(errs.Timeout, op, "%w: %w", ErrUnknownOutcome, err).
		WithHint("retry with the same request ID; the request is applied at most once")
}

// Stats holds a replica's statistics for status pages and metrics.
type Stats struct {
	Applied, LastLog uint64 // log indexes
	Term             uint64
	Keys             int
	LeaderChecks     uint64 // number of heartbeat rounds that leadership checks have triggered
}

// Stats returns the replica's current statistics.
func (b *Barn) Stats() Stats {
	s := b.fsm.published.Load()
	return Stats{
		Applied: s.index + s.offset, LastLog: b.raft.LastIndex() + s.offset, Term: b.raft.CurrentTerm(),
		Keys: s.kv.Len(), LeaderChecks: b.leader.rounds.Load(),
	}
}

// String identifies the replica in logs.
func (b *Barn) String() string { return fmt.Sprintf("barn %s", b.id) }

// ProposeJSON proposes c with payload in JSON, and decodes the result into out unless out is nil.
func (b *Barn) ProposeJSON(ctx context.Context, c Command, payload, out any) (err error) {
	if c.Payload, err = json.Marshal(payload); err != nil {
		return errs.E(errs.Internal, "encode "+c.Kind, "%w", err)
	}
	res, err := b.Propose(ctx, c)
	if err != nil || out == nil {
		return err
	}
	return errs.Wrap("decode result of "+c.Kind, json.Unmarshal(res.Data, out))
}
