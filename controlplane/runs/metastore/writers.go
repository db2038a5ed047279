package metastore

import (
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// maxWriters is the number of runs at which the lineage graph reports that it is truncated.
const maxWriters = 20

// Writers returns the runs whose rows a source of a run reads: at most maxWriters of them, the latest versions or partitions first. An
// append whose version has expired is left out.
func Writers(r barn.Reader, run *model.Spec, read model.TableRead) (runs []string, _ error) {
	if read.IsAbsent() {
		return nil, nil
	}
	t, err := Read(r, NameIn(run.Herd, read.Table))
	if err != nil {
		return nil, err
	}
	if t.Layout == nil {
		return t.writersOfVersion(r, read.Version)
	}
	within, err := IntervalOf(read, run.Params)
	if err != nil {
		return nil, err
	}
	err = t.eachPartition(r, within, func(p Partition) bool {
		if c := p.contentAt(read.Version); !c.IsAbsent {
			runs = append(runs, c.Run)
		}
		return true
	})
	slices.Reverse(runs)
	return runs[:min(len(runs), maxWriters)], err
}

// Writers is like the function, for all of the latest version.
func (t *Table) Writers(r barn.Reader) ([]string, error) {
	return Writers(r, &model.Spec{Herd: t.Herd}, model.TableRead{Table: t.Table, Version: t.Latest})
}

// writersOfVersion follows the operations, because a compaction removes the parent of a version.
func (t *Table) writersOfVersion(r barn.Reader, number int) (runs []string, _ error) {
	for len(runs) < maxWriters {
		v, exists, err := versions.Get(r, t.versionKey(number))
		if err != nil || !exists {
			return runs, err
		}
		switch v.Operation {
		case OpRestore:
			number = v.Restored
		case OpAppend:
			runs, number = append(runs, v.Run), number-1
		default:
			return append(runs, v.Run), nil
		}
	}
	return runs, nil
}
