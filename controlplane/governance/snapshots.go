package governance

import (
	"cmp"
	"strings"
)

// maxSnapshots is how many snapshots a table's node names.
const maxSnapshots = 3

// snapshotRead records that a run in the graph read a snapshot of a table.
type snapshotRead struct{ node, snapshot string }

// followWriters continues the walk in the runs that have written what the input n has read from a managed table.
func (w *walk) followWriters(rec *Record, n *Node, depth int) error {
	if depth >= w.q.Depth || len(w.out.Nodes) >= maxNodes {
		w.out.Truncated = true
		return nil
	}
	w.out.Truncated = w.out.Truncated || len(n.Writers) >= maxVersions
	for _, run := range n.Writers {
		writer, err := w.record(run)
		if err != nil {
			return err
		}
		if writer == nil { // Its record has been removed.
			continue
		}
		for _, output := range writer.Nodes {
			if !output.Written || output.Name != n.Name {
				continue
			}
			usage := &DatasetUsage{Run: run, URI: output.Name, Digest: output.Digest}
			if err := w.addPipeline(w.nodeID(rec, n), DatasetID(rec.Herd, n.Name), usage, true, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// visitWriters starts the walk in Query.Writers.
func (w *walk) visitWriters(uri string) error {
	for _, run := range w.q.Writers {
		writer, err := w.record(run)
		if err != nil {
			return err
		}
		if writer == nil {
			continue
		}
		for _, output := range writer.Nodes {
			if output.Written && output.Name == uri {
				err = cmp.Or(err, w.visit(run, uri, output.Digest, true, 1))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nameSnapshots labels each table with the snapshots that were read. It follows mergeSameDatasets, because all readers
// of a table share one node, which may be the node of the table's writer.
func (w *walk) nameSnapshots() {
	byNode := map[string][]string{}
	for _, read := range w.snapshots {
		id := w.canonicalID(read.node)
		byNode[id] = appendUnique(byNode[id], read.snapshot)
	}
	for _, n := range w.out.Nodes {
		snapshots := byNode[n.Id]
		if len(snapshots) > maxSnapshots {
			snapshots = append(snapshots[:maxSnapshots], "…")
		}
		n.Snapshot = strings.Join(snapshots, ", ")
	}
}
