package catalog

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
)

const (
	principal = "system:catalog"
	// learnEvery collects the runs of this time into one Raft entry.
	learnEvery = time.Second
	// catchUpTime is how long a caller waits for a bundle whose control nodes are away.
	catchUpTime = 10 * time.Second
)

// Service defines CatalogService. It starts s, which other services consult.
func Service(s *Server) service.Definition {
	rule := func(least service.Role, herd service.HerdCheck) service.Rule {
		return service.Rule{Allow: service.AtLeast(least), Herd: herd}
	}
	return service.Definition{
		Desc: &v1.CatalogService_ServiceDesc,
		REST: v1.RegisterCatalogServiceHandler,
		Rules: map[string]service.Rule{
			v1.CatalogService_Search_FullMethodName:    rule(service.Viewer, service.InRequest),
			v1.CatalogService_Get_FullMethodName:       rule(service.Viewer, service.InHandler),
			v1.CatalogService_Set_FullMethodName:       rule(service.Runner, service.InHandler),
			v1.CatalogService_Import_FullMethodName:    rule(service.Runner, service.InHandler),
			v1.CatalogService_Delete_FullMethodName:    rule(service.Admin, service.InHandler),
			v1.CatalogService_Check_FullMethodName:     rule(service.Viewer, service.InRequest),
			v1.CatalogService_Quality_FullMethodName:   rule(service.Viewer, service.InHandler),
			v1.CatalogService_SetTerm_FullMethodName:   rule(service.Runner, service.InRequest),
			v1.CatalogService_ListTerms_FullMethodName: rule(service.Viewer, service.InRequest),
		},
		New: func(h *service.Host, r *runs.Manager) any {
			s.host, s.runs, s.learning = h, r, make(chan struct{}, 1)
			s.records = governance.Feed{Barn: h.Barn, Prefix: governance.RecordPrefix}
			return s
		},
		Commands:    register,
		HerdDeleted: clearHerd,
	}
}

// Server answers CatalogService. On the leader it also reads lineage into the catalog.
type Server struct {
	v1.UnimplementedCatalogServiceServer
	host  *service.Host
	runs  *runs.Manager
	index keptIndex

	learning chan struct{} // a lock for records that a caller can stop waiting for
	records  governance.Feed
}

// Lead implements service.Leader.
func (s *Server) Lead(ctx context.Context) error {
	defer s.index.drop()
	var c cutoffs
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return every(ctx, learnEvery, func() error { return s.learnAll(ctx) }) })
	g.Go(func() error { return every(ctx, expireEvery, func() error { return s.expireOld(ctx, &c) }) })
	return g.Wait()
}

// every calls fn now and then after each pause, until it fails or ctx ends.
func every(ctx context.Context, pause time.Duration, fn func() error) error {
	for {
		if err := fn(); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
}

// learnAll also keeps the index up to date, so that a search does not wait for it.
func (s *Server) learnAll(ctx context.Context) (err error) {
	for more := true; more && err == nil; {
		if err = s.index.use(ctx, s.host.Barn, func(*index) {}); err == nil {
			more, err = s.learnBatch(ctx)
		}
	}
	return err
}

// Fresh returns the state with the runs that have succeeded until now in the catalog. While a long history is being read
// after an upgrade, or while nothing can be written, the newest runs are missing.
func (s *Server) Fresh(ctx context.Context) (barn.View, error) {
	s.catchUp(ctx)
	return s.host.Barn.View(ctx, barn.Linearizable)
}

func (s *Server) catchUp(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	if _, err := s.learnBatch(limited); err != nil && ctx.Err() == nil {
		s.host.Log.Warn("the catalog lacks the newest runs", "err", err)
	}
}

func sortedKeys[T any](m map[string]T) []string { return slices.Sorted(maps.Keys(m)) }

// Warnings returns those about a run that was just submitted or scheduled. That is done, so an error is only a warning, too.
func (s *Server) Warnings(ctx context.Context, run *v1.Run) []string {
	warnings, err := s.warnings(ctx, run)
	if err != nil {
		return []string{"the pipeline was not checked for breaking changes: " + err.Error()}
	}
	return warnings
}
