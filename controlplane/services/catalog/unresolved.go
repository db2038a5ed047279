package catalog

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// UnresolvedMarks implements runs.Catalog.
func (*Server) UnresolvedMarks(r barn.Reader, spec *model.Spec, p *plan.Plan) (plan.Marks, error) {
	marks := plan.Marks{}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		isUploaded := slices.ContainsFunc(spec.Inputs, func(in model.Input) bool { return in.Block == b.Name })
		if b.Kind != plan.KindSource || b.Connector == nil || !dataset.IsSQLDatabase(b.URI) || isUploaded {
			continue
		}
		columns, err := unresolvedColumns(r, spec.Herd, dataset.PortOf(p, b, spec.Params))
		if err != nil {
			return nil, err
		}
		for _, name := range columns {
			marks[b.Name] = append(marks[b.Name], plan.Field{Name: name, PII: plan.UnknownPII})
		}
	}
	return marks, nil
}

// unresolvedColumns returns the columns of a source that may hold the marked values of its database under another name.
func unresolvedColumns(r barn.Reader, herd string, source dataset.Port) (names []string, _ error) {
	if !source.IsTraced() {
		// The marks of the tables that the source names apply anyway.
		named, err := withOtherSpellings(r, herd, source.Block, source.ReadURIs(), nil)
		if err != nil {
			return nil, err
		}
		if isMarked, err := databaseHasMarks(r, herd, source.URI, named); err != nil || isMarked {
			for _, f := range source.Schema.Fields {
				names = append(names, f.Name)
			}
			return names, err
		}
	}
	if added := source.AddedColumns(); added != "" {
		if isMarked, err := databaseHasMarks(r, herd, source.URI, nil); err != nil || isMarked {
			return []string{added}, err
		}
	}
	return nil, nil
}

// databaseHasMarks reports whether the database of a table has marks outside the ignored datasets. A view of MySQL can
// read all databases of its server.
func databaseHasMarks(r barn.Reader, herd, table string, ignored []string) (bool, error) {
	scheme, rest, _ := strings.Cut(table, "://")
	host, path, _ := strings.Cut(rest, "/")
	server := scheme + "://" + host + "/"
	known, err := tablesOn(r, herd, server, nil)
	if err != nil {
		return false, err
	}
	database, _, _ := strings.Cut(path, ".")
	for other := range mapsx.Sorted(known) {
		if name, _, _ := strings.Cut(other, "."); scheme == "postgres" && name != database || slices.Contains(ignored, server+other) {
			continue
		}
		e, _, err := entries.Get(r, governance.DatasetKey(governance.DatasetID(herd, server+other)))
		if err != nil {
			return false, err
		}
		if marks, err := e.marks(r); err != nil || len(marks) > 0 {
			return true, err
		}
	}
	return false, nil
}
