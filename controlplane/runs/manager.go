package runs

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/endless"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodeclock"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/quality"
)

// Blobs is what a Manager needs of the artifact store.
type Blobs interface {
	endless.Blobs
	// Secure returns nil once a majority of the control nodes holds the blob.
	Secure(ctx context.Context, digest string) error
}

// Clock is the leader's monotonic time. Tests inject another.
type Clock interface {
	Now() time.Duration
	After(d time.Duration) <-chan time.Time
}

type realClock struct{ start time.Time }

func (c realClock) Now() time.Duration                     { return time.Since(c.start) }
func (c realClock) After(d time.Duration) <-chan time.Time { return time.After(d) }

// Config is what a Manager needs. Everything without "optional" is required.
type Config struct {
	Barn      *barn.Barn
	Blobs     Blobs
	Directory model.Directory
	// Lineage makes the record that Hooks.Committed stores with a commit; optional.
	Lineage func(Outcome) (json.RawMessage, error)
	// HerdKey returns the public key that a herd's rejected rows are sealed to, made at its
	// first use. It is asked only for runs with a dead-letter file or the mask tokenize.
	HerdKey func(ctx context.Context, principal, herd string) ([]byte, error)
	// Timing of leases; optional, DefaultTiming(TimeScale).
	Timing Timing
	// TimeScale multiplies every timeout; optional, 1.
	TimeScale float64
	// OneNode says that the cluster is one node, for development: what asks for a node of its
	// own runs beside others, and the run says so.
	OneNode bool
	// Node is this replica's, whose clock is not told its own time; optional.
	Node string
	// ClockConfirmed says whether this machine's clock is known to be right; optional. While it is
	// not, ClusterTime hears the time of nodes whose clocks are; optional.
	ClockConfirmed func() bool
	ClusterTime    func(nodeclock.Reading)
	// Authorities is the generation of the cluster's authorities, which nodes are told; optional.
	Authorities func() uint64

	Clock Clock        // optional
	Log   *slog.Logger // optional
}

// Outcome is a run that is about to be committed, as lineage sees it.
type Outcome struct {
	Spec    model.Spec
	Plan    *plan.Plan
	Counts  map[string]model.Count // by block, over all its slices
	Parts   []model.Part
	Quality []quality.Result
	Ended   time.Time
}

// Manager serves runs and agents on one replica. What needs the leader (sessions, the
// placement loop) works while Lead runs. All methods are safe for concurrent use.
type Manager struct {
	cfg Config
	log *slog.Logger

	tables  model.Cache
	plans   planCache
	listing listing

	mu   sync.Mutex
	term *term // nil: this replica does not lead
}

// New returns a Manager. It does nothing by itself: see Lead.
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
	if cfg.Authorities == nil {
		cfg.Authorities = func() uint64 { return 0 }
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Manager{cfg: cfg, log: cfg.Log}
}

// Run keeps what lists need, on each replica, until ctx ends.
func (m *Manager) Run(ctx context.Context) error { return m.listing.keep(ctx, m.cfg.Barn) }

func (m *Manager) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * m.cfg.TimeScale)
}

func (m *Manager) leading(op string) (*term, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.term == nil {
		return nil, errs.E(errs.Unavailable, op, "this control node does not lead, or only just began to").WithHint("try again")
	}
	return m.term, nil
}

// propose has a command applied. It is Essential where refusing it on a full disk would
// cost more than the entry: whatever ends attempts.
func (m *Manager) propose(ctx context.Context, principal, kind, requestID string, essential bool, payload, out any) error {
	return m.proposeAs(ctx, 1, principal, kind, requestID, essential, payload, out)
}

// proposeOwn is propose for the leader's loops.
func (m *Manager) proposeOwn(ctx context.Context, kind string, essential bool, payload, out any) error {
	return m.propose(ctx, lifecycle.Principal, kind, "", essential, payload, out)
}

// proposeAs is propose with a version of the command.
func (m *Manager) proposeAs(ctx context.Context, version uint16, principal, kind, requestID string, essential bool, payload, out any) error {
	data, err := json.Marshal(payload)
	if err != nil {
		return errs.E(errs.Internal, "encode "+kind, "%w", err)
	}
	res, err := m.cfg.Barn.Propose(ctx, barn.Command{
		Kind: kind, Version: version, Payload: data, Principal: principal, RequestID: requestID,
		Time: time.Now(), Essential: essential,
	})
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(res.Data, out); err != nil {
		return errs.E(errs.Internal, "decode result of "+kind, "%w", err)
	}
	return nil
}

// stale is this replica's state. On the leader it contains everything answered.
func (m *Manager) stale(ctx context.Context) (barn.View, error) {
	return m.cfg.Barn.View(ctx, barn.Stale)
}
