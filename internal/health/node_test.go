package health

import (
	"slices"
	"testing"
)

func TestLowDiskDoesNotFlap(t *testing.T) {
	var low bool
	var changes []int64
	for _, free := range []int64{30, 15, 14, 16, 13, 19, 20, 17} {
		if now := IsDiskLow(free, 100, low); now != low {
			changes = append(changes, free)
			low = now
		}
	}
	if !slices.Equal(changes, []int64{14, 20}) {
		t.Errorf("the warning changes at %v percent, want 14 and 20", changes)
	}
}
