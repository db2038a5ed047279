package connector

import "testing"

func TestLargeListingLosesItsLastBounds(t *testing.T) {
	file := &DataFile{Bounds: []Bounds{{ID: 1}, {ID: 2}, {ID: 3}}}
	got := withFewerBounds([]Split{{File: file}, {File: &DataFile{}}}, 100)
	if len(got[0].File.Bounds) != 2 || len(file.Bounds) != 3 {
		t.Errorf("%d of %d bounds are left, want 2 of 3", len(got[0].File.Bounds), len(file.Bounds))
	}
}

func TestPositions(t *testing.T) {
	var p Positions
	if p.Add(17) != nil || p.Add(0) != nil || p.Add(-1) == nil || p.Add(1<<40) == nil {
		t.Error("Add checks the wrong range")
	}
	if !p.Has(17) || p.Has(16) || p.Has(1000) || p.Count(0, 17) != 1 || p.Count(0, 1000) != 2 {
		t.Errorf("positions = %08b, want 0 and 17", p)
	}
}
