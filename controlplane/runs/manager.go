package runs

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/streaming"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

// Blobs is the part of the artifact store that a Manager uses.
type Blobs interface {
	streaming.Blobs
	// EnsureDurable returns nil once a majority of the control nodes holds the blob.
	EnsureDurable(ctx context.Context, digest string) error
}

// Clock is the leader's monotonic clock. Tests inject a fake.
type Clock interface {
	Now() time.Duration
	After(d time.Duration) <-chan time.Time
}

type realClock struct{ start time.Time }

func (c realClock) Now() time.Duration                     { return time.Since(c.start) }
func (c realClock) After(d time.Duration) <-chan time.Time { return time.After(d) }

// Config configures a Manager. Fields are required unless marked optional.
type Config struct {
	Barn      *barn.Barn
	Blobs     Blobs
	Directory model.Directory
	// Lineage builds the record that Hooks.Committed stores with a commit. It is optional.
	Lineage func(Outcome) (json.RawMessage, error)
	// HerdKey returns the public key that a herd's rejected rows are sealed to, creating the key on first use. It is
	// called only for runs that have a dead-letter file or use the tokenize mask.
	HerdKey func(ctx context.Context, principal, herd string) ([]byte, error)
	// Timing configures leases. It is optional and defaults to DefaultTiming(TimeScale).
	Timing Timing
	// TimeScale multiplies every timeout. It is optional and defaults to 1.
	TimeScale retry.Scale
	// OneNode marks a single-node development cluster. Slices that request a dedicated node share the node instead,
	// and the run reports this.
	OneNode bool
	// Node is the name of this replica's node. The replica ignores that node's clock reports when it takes the time
	// from other nodes. Node is optional.
	Node string
	// ClockConfirmed reports whether this machine's clock is known to be correct. While it returns false,
	// ClusterTime is called with the time from nodes that have confirmed clocks. Both are optional.
	ClockConfirmed func() bool
	ClusterTime    func(nodeclock.Reading)
	// CAGeneration returns the generation of the cluster's CAs, which is sent to nodes. It is optional.
	CAGeneration func() uint64
	// ControlNodes returns the API addresses of the control nodes, which are sent to nodes. It is optional.
	ControlNodes func() []string

	Clock Clock        // optional
	Log   *slog.Logger // optional
}

// Outcome describes a run that is about to be committed, for its lineage record.
type Outcome struct {
	Spec   model.Spec
	Plan   *plan.Plan
	Counts map[string]model.Count // by block, summed across slices
	Parts  []model.Part
	Ended  time.Time
	// Writers holds the result of metastore.Writers for each source that reads a managed table. It is set only for the commit.
	Writers map[string][]string
}

// Manager serves runs and agents on one replica. Leader-only features, such as sessions and the placement loop, work
// only while Lead is running. All methods are safe for concurrent use.
type Manager struct {
	cfg Config
	log *slog.Logger

	tables model.Cache
	plans  planCache
	index  runIndex

	catalog Catalog // nil until UseCatalog

	arrivals chan struct{} // a semaphore; see maxArrivals
	ledTerm  atomic.Uint64 // the Raft term in which Lead was last called

	mu   sync.Mutex
	term *term // nil if this replica is not the leader
}

// New returns a Manager. It starts no background work; see Lead.
func New(cfg Config) *Manager {
	if cfg.TimeScale <= 0 {
		cfg.TimeScale = 1
	}
	if cfg.Timing == (Timing{}) {
		cfg.Timing = DefaultTiming(cfg.TimeScale)
	}
	if cfg.Clock == nil {
		cfg.Clock = realClock{time.Now()}
	}
	if cfg.ClockConfirmed == nil {
		cfg.ClockConfirmed = func() bool { return false }
	}
	if cfg.ControlNodes == nil {
		cfg.ControlNodes = func() []string { return nil }
	}
	if cfg.CAGeneration == nil {
		cfg.CAGeneration = func() uint64 { return 0 }
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Manager{arrivals: make(chan struct{}, maxArrivals), cfg: cfg, log: cfg.Log}
}

// Run maintains the index for run lists until ctx is done. It runs on every replica.
func (m *Manager) Run(ctx context.Context) error { return m.index.run(ctx, m.cfg.Barn) }

func (m *Manager) currentTerm(op string) (*term, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.term == nil {
		return nil, errs.E(errs.Unavailable, op, "this control node is not the leader, or is still taking over").WithHint("try again")
	}
	return m.term, nil
}

// propose submits a command to Barn and decodes the result into out. Essential commands are accepted even when the
// disk is nearly full. Set essential if rejecting the command would do more harm than using disk space for it. Every
// command that ends attempts is essential.
func (m *Manager) propose(ctx context.Context, principal, kind, requestID string, essential bool, payload, out any) error {
	return m.cfg.Barn.ProposeJSON(ctx, barn.Command{Kind: kind, Version: 1, Principal: principal, RequestID: requestID, Time: time.Now(), Essential: essential}, payload, out)
}

// proposeAsLeader proposes a command on behalf of the leader's own loops.
func (m *Manager) proposeAsLeader(ctx context.Context, kind string, essential bool, payload, out any) error {
	return m.propose(ctx, lifecycle.Principal, kind, "", essential, payload, out)
}

// localView returns this replica's state without a leadership check. On the leader it includes every acknowledged
// write.
func (m *Manager) localView(ctx context.Context) (barn.View, error) {
	return m.cfg.Barn.View(ctx, barn.Stale)
}
