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
	"github.com/runink/runink/internal/retry"
)

const (
	principal = "system:catalog"
	// ingestInterval is how often the leader ingests lineage. The runs that finish within one interval share a Raft
	// entry.
	ingestInterval = time.Second
	// catchUpTimeout limits how long a request waits for pending lineage to be ingested. Ingestion reads each run's
	// bundle, so it blocks while the control nodes that store the bundle are unavailable.
	catchUpTimeout = 10 * time.Second
)

// Service defines CatalogService. It initializes s, which other services also use.
func Service(s *Server) service.Definition {
	rule := func(minRole service.Role, herd service.HerdCheck) service.Rule {
		return service.Rule{Allow: service.AtLeast(minRole), Herd: herd}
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
			s.host, s.runs, s.ingestLock = h, r, make(chan struct{}, 1)
			s.records = governance.Feed{Barn: h.Barn, Prefix: governance.RecordPrefix}
			r.UseCatalog(s)
			return s
		},
		Commands:    register,
		HerdDeleted: clearHerd,
		Restoring:   keepMarks,
	}
}

// Server implements CatalogService. On the leader it also ingests lineage into the catalog.
type Server struct {
	v1.UnimplementedCatalogServiceServer
	host  *service.Host
	runs  *runs.Manager
	index syncedIndex

	ingestLock chan struct{} // guards records; a channel, so that waiting for it can be cancelled
	records    governance.Feed
}

// Lead implements service.Leader.
func (s *Server) Lead(ctx context.Context) error {
	defer s.index.drop()
	var c cutoffs
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return runPeriodically(ctx, ingestInterval, func() error { return s.ingestAll(ctx) }) })
	g.Go(func() error {
		return runPeriodically(ctx, expireInterval, func() error { return s.expireOld(ctx, &c) })
	})
	return g.Wait()
}

// runPeriodically calls fn immediately and then after each interval, until fn fails or ctx is cancelled.
func runPeriodically(ctx context.Context, interval time.Duration, fn func() error) error {
	for {
		if err := fn(); err != nil && ctx.Err() == nil {
			return err
		}
		if retry.Sleep(ctx, interval) != nil {
			return nil
		}
	}
}

// ingestAll ingests all pending lineage records. It also keeps the search index up to date, so that searches do not
// have to wait for it.
func (s *Server) ingestAll(ctx context.Context) (err error) {
	for more := true; more && err == nil; {
		if err = s.index.withIndex(ctx, s.host.Barn, func(*index) {}); err == nil {
			more, err = s.ingestNext(ctx)
		}
	}
	if err != nil {
		return err
	}
	return s.spreadNewMarks(ctx)
}

// FreshView returns a view in which the catalog includes all runs that have succeeded so far. The most recent runs may
// be missing while a long history is being ingested after an upgrade, or while Barn cannot accept writes.
func (s *Server) FreshView(ctx context.Context) (barn.View, error) {
	s.CatchUp(ctx)
	return s.host.Barn.View(ctx, barn.Linearizable)
}

// CatchUpFor implements runs.Catalog.
func (s *Server) CatchUpFor(ctx context.Context, herd, pipeline, bundle string) error {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	lastRun, _, err := pipelines.Get(v, pipelineKey(herd, pipeline))
	if err == nil && lastRun.Bundle != bundle {
		s.CatchUp(ctx)
	}
	return err
}

// CatchUp implements runs.Catalog.
func (s *Server) CatchUp(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if _, err := s.ingestNext(limited); err != nil && ctx.Err() == nil {
		s.host.Log.Warn("the catalog is missing the most recent runs", "err", err)
	}
}

func sortedKeys[T any](m map[string]T) []string { return slices.Sorted(maps.Keys(m)) }

// Warnings returns the warnings for a run that was just submitted or scheduled. The submission has already
// succeeded, so if the check itself fails, its error is returned as a warning.
func (s *Server) Warnings(ctx context.Context, run *v1.Run) []string {
	warnings, err := s.warnings(ctx, run)
	if err != nil {
		return []string{"the pipeline was not checked for breaking changes: " + err.Error()}
	}
	return warnings
}
