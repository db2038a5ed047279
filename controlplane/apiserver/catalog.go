package apiserver

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/catalog"
)

// catalog returns the replica's catalog, which lineage and submissions consult.
func (p *pipelines) catalog() *catalog.Server {
	for _, s := range p.added.servers {
		if c, ok := s.(*catalog.Server); ok {
			return c
		}
	}
	panic("apiserver: the catalog is not in the list of services")
}

// warnings returns those of the catalog about a run that was just submitted or scheduled. That is done, so an error is only a
// warning, too.
func (p *pipelines) warnings(ctx context.Context, run *v1.Run) []string {
	warnings, err := p.catalog().Warnings(ctx, run)
	if err != nil {
		return []string{"the pipeline was not checked for breaking changes: " + err.Error()}
	}
	return warnings
}
