package catalog

import (
	"cmp"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// keepMarks carries the current marks over into a backup that is being restored.
func keepMarks(backup *barn.Tx, current barn.View) {
	current.Range(string(entries), func(key string, stored barn.Value) bool {
		if keepMarksOf(backup, current, strings.TrimPrefix(key, string(entries))) != nil {
			backup.Put(key, stored.Data) // A record is unreadable. This keeps the entry's marks, or the error for its readers.
		}
		return true
	})
}

// keepMarksOf turns the marks that the backup lacks into tags, because the runs that have reported them are not in the backup.
func keepMarksOf(backup *barn.Tx, current barn.Reader, key string) error {
	now, _, err := entries.Get(current, key)
	if err != nil || !identity.HerdExists(backup, now.Herd) {
		return err
	}
	marks, err := now.marksWithTable(current)
	if err != nil || len(marks) == 0 {
		return err
	}
	then, exists, err := entries.Get(backup, key)
	if err != nil {
		return err
	}
	if !exists {
		then = now
	}
	known, err := then.marks(backup)
	missing := slicesx.Without(marks, func(f plan.Field) bool { return markOf(known, f.Name) != nil })
	if err != nil || exists && len(missing) == 0 {
		return err
	}
	tag := edit{AddTags: []string{"pii"}}
	for _, f := range missing {
		setColumn(&then.Metadata, f.Name, tag.apply(then.Metadata.Columns[f.Name]))
		then.Curated = true
	}
	return cmp.Or(entries.Put(backup, key, then), markedHerds.Put(backup, now.Herd, now.Herd))
}

// marksWithTable adds the marks that only the schema of a managed table has.
func (e *entry) marksWithTable(r barn.Reader) ([]plan.Field, error) {
	marks, err := e.marks(r)
	name, isTable := strings.CutPrefix(e.URI, plan.TableScheme)
	if err != nil || !isTable {
		return marks, err
	}
	stored, err := metastore.Marks(r, metastore.NameIn(e.Herd, name), 0)
	return addMarks(marks, stored), err
}
