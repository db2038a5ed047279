package runs

import (
	"context"
	"sync"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// planCache keeps decoded plans of bundles: each run of a bundle needs it when it is submitted
// and when it is committed. A bundle is its digest, so one never gets old.
type planCache struct {
	mu    sync.Mutex
	plans map[string]*plan.Plan
	bytes int

	reading sync.Mutex // so that only one plan at a time is in memory beside the cache
}

// maxPlanBytes bounds the cache; it is emptied when full.
const maxPlanBytes = 64 << 20

func (c *planCache) get(digest string) *plan.Plan {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.plans[digest]
}

func (c *planCache) put(digest string, p *plan.Plan, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plans == nil || c.bytes+size > maxPlanBytes {
		c.plans, c.bytes = map[string]*plan.Plan{}, 0
	}
	if c.plans[digest] == nil {
		c.bytes += size
	}
	c.plans[digest] = p
}

// Plan returns the plan of a bundle, which is for reading only.
func (m *Manager) Plan(ctx context.Context, digest string) (*plan.Plan, error) {
	return m.plan(ctx, "read bundle", digest)
}

// plan returns the plan of a bundle, which is for reading only.
//
// Errors: NotFound if there is no copy of the bundle; Invalid if it is none.
func (m *Manager) plan(ctx context.Context, op, digest string) (*plan.Plan, error) {
	if digest == "" {
		return nil, errs.E(errs.NotFound, op, "the run is a batch job, which has no pipeline")
	}
	if p := m.plans.get(digest); p != nil {
		return p, nil
	}
	f, err := m.cfg.Blobs.Open(ctx, digest)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	defer f.Close()
	m.plans.reading.Lock()
	defer m.plans.reading.Unlock()
	if p := m.plans.get(digest); p != nil {
		return p, nil
	}
	p, size, err := artifacts.ReadPlan(f)
	if err != nil {
		return nil, err
	}
	m.plans.put(digest, p, size)
	return p, nil
}
