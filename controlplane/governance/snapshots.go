package governance

import "strings"

// maxSnapshots is how many snapshots a table's node names.
const maxSnapshots = 3

// snapshotRead records that a run in the graph read a snapshot of a table.
type snapshotRead struct{ node, snapshot string }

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
