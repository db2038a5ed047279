package placement

import (
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
)

const (
	// minLocalBytes is the size from which fetching a table costs more than sharing a node with other work.
	minLocalBytes = 16 << 20
	maxHolders    = 64
)

// tableHolders remembers the nodes that have read each large table, the most recent last. Their caches are likely to hold
// its files. It is only a hint, so a new leader starts without it.
type tableHolders map[metastore.Name][]holder

type holder struct {
	node    string
	version int
}

// wholeTablesOf yields the large tables that a slice reads, with their versions. A reader of one partition is left out,
// because the next one needs other files.
func wholeTablesOf(r barn.Reader, spec *model.Spec, sl *model.SliceSpec, yield func(t *metastore.Table, version int)) error {
	for _, read := range spec.TableReads {
		if read.Range != nil || !slices.Contains(sl.Sources, read.Block) {
			continue
		}
		t, _, err := metastore.Find(r, metastore.NameIn(spec.Herd, read.Table))
		if err != nil {
			return err
		}
		if t.Size.Bytes >= minLocalBytes {
			yield(&t, read.Version)
		}
	}
	return nil
}

// record notes that a slice has been placed on a node.
func (h tableHolders) record(r barn.Reader, spec *model.Spec, sl *model.SliceSpec, node string) error {
	return wholeTablesOf(r, spec, sl, func(t *metastore.Table, version int) {
		others := slices.DeleteFunc(h[t.Name], func(o holder) bool { return o.node == node })
		h[t.Name] = append(others[max(0, len(others)+1-maxHolders):], holder{node, version})
	})
}

// prefer sets Slice.Prefer for the slices of a run.
func (h tableHolders) prefer(r barn.Reader, spec *model.Spec, all []scheduler.Slice) (err error) {
	for i := 0; i < len(all) && len(spec.TableReads) > 0 && err == nil; i++ {
		all[i].Prefer, err = h.nodesFor(r, spec, spec.Slice(all[i].Name))
	}
	return err
}

// nodesFor returns the nodes that hold files of the largest table that a slice reads.
func (h tableHolders) nodesFor(r barn.Reader, spec *model.Spec, sl *model.SliceSpec) (nodes []string, _ error) {
	var largest int64
	err := wholeTablesOf(r, spec, sl, func(t *metastore.Table, _ int) {
		if t.Size.Bytes <= largest {
			return
		}
		largest, nodes = t.Size.Bytes, nil
		for _, o := range h[t.Name] {
			if o.version >= t.Replaced {
				nodes = append(nodes, o.node)
			}
		}
	})
	return nodes, err
}
