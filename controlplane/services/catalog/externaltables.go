package catalog

import (
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/plan"
)

// externalTableNamed returns nil unless the name of a dataset is HERD/table://NAME for an external table.
func externalTableNamed(r barn.Reader, name string) (*metastore.Table, error) {
	herd, table, isTable := strings.Cut(name, "/"+plan.TableScheme)
	if !isTable {
		return nil, nil
	}
	t, _, err := metastore.Find(r, metastore.Name{Herd: herd, Table: table})
	if err != nil || t.Definition == nil || t.Definition.Dataset == "" {
		return nil, err
	}
	return &t, nil
}

// addExternalTable gives the data behind an external table an entry, so that its columns can be marked before any pipeline has read it.
func addExternalTable(tx *barn.Tx, m barn.Meta, name string) error {
	t, err := externalTableNamed(tx, name)
	if t == nil {
		return err
	}
	if _, exists, err := entries.Get(tx, governance.DatasetKey(governance.DatasetID(t.Herd, t.Definition.Dataset))); exists || err != nil {
		return err
	}
	// Without a reporter, the first pipeline that reads it can still report its contract.
	return Observe(tx, Report{Herd: t.Herd, URI: t.Definition.Dataset, Time: m.Time, Fields: t.Schema.Fields})
}
