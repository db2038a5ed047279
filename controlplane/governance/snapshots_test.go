package governance

import (
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

func TestSnapshotsOfWrittenTable(t *testing.T) {
	for want, snapshots := range map[string][]string{"7": {"7", "7"}, "7, 8": {"7", "8"}, "1, 2, 3, …": {"1", "2", "3", "4"}} {
		w := &walk{out: &apiv1.LineageResponse{}, nodes: map[string]bool{}, merged: map[string]string{}}
		add := func(n Node) string {
			n.Kind, n.Name = KindDataset, "iceberg://shop.orders"
			r := &Record{Run: "run" + n.Snapshot, Herd: "shop", Nodes: []Node{n}}
			w.addRecord(r, []bool{true})
			return w.nodeID(r, &n)
		}
		written := add(Node{Written: true, Digest: "sha256:00"})
		for _, s := range snapshots {
			w.sameDataset = append(w.sameDataset, [2]string{written, add(Node{Snapshot: s})})
		}
		w.mergeSameDatasets()
		w.nameSnapshots()
		if len(w.out.Nodes) != 1 || w.out.Nodes[0].Snapshot != want {
			t.Errorf("got %v, want one node with the snapshots %s", w.out.Nodes, want)
		}
	}
}
