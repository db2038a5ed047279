package main

import (
	"maps"
	"slices"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/pipeline/compile"
)

// changeTable calls change, which gives a table a definition or, if after is nil, drops it. It then warns of what that has broken.
// It refuses nothing, because several views may have to change one after another.
func changeTable(c *cobra.Command, api *apiclient.Client, herd, name string, after *table.Info, change func() error) error {
	before, findErr := clusterTables{c, herd, api}.Find(c.Context(), herd, name, 0)
	if findErr != nil || after != nil && (before.Definition == nil || before.Definition.Digest() == after.Definition.Digest()) {
		return change() // It reports why the table cannot be changed.
	}
	broken, err := viewsBrokenBy(c, api, herd, map[string]*table.Info{name: after})
	if err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	for _, view := range broken {
		eprintf(c, "warning: this %s\n", sanitize(describeBreak(view)))
	}
	if after != nil {
		eprintf(c, "note: deployed pipelines that read %s stop until you apply or add them again\n", name)
	}
	return nil
}

// viewsBrokenBy returns the views that would no longer compile, or would lose columns, after some tables have changed.
func viewsBrokenBy(c *cobra.Command, api *apiclient.Client, herd string, changes map[string]*table.Info) (broken []*v1.BrokenPipeline, _ error) {
	all, err := v1.NewTableServiceClient(api).List(c.Context(), &v1.ListTablesRequest{Herd: herd})
	if err != nil {
		return nil, err
	}
	current := clusterTables{c, herd, api}
	for _, view := range viewsAbove(all.Tables, slices.Collect(maps.Keys(changes))) {
		before, err := compile.ViewColumns(c.Context(), view, current)
		if err != nil {
			return nil, err
		}
		after, err := compile.ViewColumns(c.Context(), view, compile.ChangedTables{TableCatalog: current, Changes: changes})
		if err != nil {
			return nil, err
		}
		var lost []string
		for _, column := range before {
			if !slices.Contains(after, column) {
				lost = append(lost, view+"."+column.Name)
			}
		}
		if len(lost) > 0 {
			broken = append(broken, &v1.BrokenPipeline{Name: "view " + view, Columns: lost})
		}
	}
	return broken, nil
}

// viewsAbove returns the views that read some tables, also through other views.
func viewsAbove(all []*v1.ManagedTable, tables []string) []string {
	given := len(tables)
	for i := 0; i < len(tables); i++ {
		for _, t := range all {
			if slices.Contains(t.GetDefinition().GetReads(), tables[i]) && !slices.Contains(tables, t.Name) {
				tables = append(tables, t.Name)
			}
		}
	}
	return slices.Sorted(slices.Values(tables[given:]))
}
