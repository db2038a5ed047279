package streaming

import (
	"testing"

	"github.com/runink/runink/internal/checkpoint"
)

func TestFirstRowsRenewTheLineage(t *testing.T) {
	before := map[string]checkpoint.Count{"bids": {In: 9, Out: 9}, "window": {In: 9}}
	for block, want := range map[string]bool{"bids": false, "window": true, "rejected": true} {
		if got := changesLineage(before, []checkpoint.Report{{Counts: map[string]checkpoint.Count{block: {In: 1, Out: 1}}}}); got != want {
			t.Errorf("changesLineage with a row of %s = %t, want %t", block, got, want)
		}
	}
}

func TestNewSnapshotRenewsTheLineage(t *testing.T) {
	before := map[string]checkpoint.Count{"orders": {In: 9, Snapshot: "1"}}
	for snapshot, want := range map[string]bool{"": false, "1": false, "2": true} {
		reports := []checkpoint.Report{{Counts: map[string]checkpoint.Count{"orders": {In: 1, Snapshot: snapshot}}}}
		if got := changesLineage(before, reports); got != want {
			t.Errorf("changesLineage with snapshot %q = %t, want %t", snapshot, got, want)
		}
	}
}
