package metastore

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// external lets a submission or an event find the external tables without reading the others.
type external struct {
	Table   string `json:"table"`
	Dataset string `json:"dataset"`
}

const externals barn.Table[external] = "/tableexternal/"

// Define creates or replaces a view or an external table. Only another definition counts as a change.
//
// Errors: Conflict if a table with files has the name.
func Define(tx *barn.Tx, m barn.Meta, n Name, d *table.Definition, schema table.Schema) (Table, error) {
	t, exists, err := Find(tx, n)
	if err != nil {
		return t, err
	}
	if exists && t.Definition == nil {
		return t, table.HasRows(n.Table)
	}
	if !exists || t.Definition.Digest() != d.Digest() {
		t = Table{Name: n, Latest: t.Latest + 1, Oldest: t.Latest + 1, Commit: m.Index, Updated: m.Time}
	}
	t.Definition, t.Schema = d, schema
	if externals.Delete(tx, n.key()); d.Dataset != "" {
		err = externals.Put(tx, n.key(), external{n.Table, d.Dataset})
	}
	return t, cmp.Or(err, tables.Put(tx, n.key(), t))
}

// CheckDefinitions returns an error unless a herd still has the definitions that a plan was compiled with.
//
// Errors: Invalid.
func CheckDefinitions(r barn.Reader, herd string, digests map[string]string) error {
	for name, digest := range mapsx.Sorted(digests) {
		n := NameIn(herd, name)
		t, _, err := Find(r, n)
		if err != nil {
			return err
		}
		if t.Definition == nil || t.Definition.Digest() != digest {
			return errs.E(errs.Invalid, "submit run", "herd %s does not have the definition of %s that the pipeline was compiled with", n.Herd, n.Table).
				WithHint("rebuild the bundle, or add the schedule again")
		}
	}
	return nil
}

// ExternalTables returns the names of the external tables that overlap any of some datasets.
func ExternalTables(r barn.Reader, herd string, datasets []string) (names []string, err error) {
	if len(datasets) == 0 {
		return nil, nil
	}
	err = externals.Each(r, herd+"/", func(e external) bool {
		if slices.ContainsFunc(datasets, func(uri string) bool { return dataset.Overlap(uri, e.Dataset) }) {
			names = append(names, e.Table)
		}
		return true
	})
	return names, err
}

// Event says that the rows of an external table have changed in [From, To). Both are zero if the writer has named no interval.
type Event struct {
	Commit uint64    `json:"commit"`
	Time   time.Time `json:"time"`
	From   time.Time `json:"from,omitzero"`
	To     time.Time `json:"to,omitzero"`
}

// maxEvents is far more than arrive between two turns of the schedules, which follow each event.
const maxEvents = 200

// RecordEvent records a write in those of the named tables that are still external. It ignores e.Commit.
func RecordEvent(tx *barn.Tx, herd string, names []string, e Event) error {
	e.Commit = tx.Index()
	for _, name := range names {
		t, _, err := Find(tx, Name{herd, name})
		if err != nil {
			return err
		}
		if t.Definition.Kind() != table.KindExternal {
			continue
		}
		t.Commit, t.Updated, t.Events = e.Commit, e.Time, append(t.Events[max(len(t.Events)-maxEvents+1, 0):], e)
		if err := tables.Put(tx, t.key(), t); err != nil {
			return err
		}
	}
	return nil
}
