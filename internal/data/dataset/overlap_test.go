package dataset

import "testing"

func TestOverlap(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"t/a.csv", "t/a.csv"}:                    true,
		{"t/a.csv", "t/"}:                         true,
		{"t/a.csv", "t/*.csv"}:                    true,
		{"t/day={day}/part.csv", "t/day=1/*.csv"}: true,
		{"t/x/y/a.csv", "t/**/*.csv"}:             true,
		{"t/a.csv", "t/b.csv"}:                    false,
		{"t/a.csv", "t/*.jsonl"}:                  false,
		{"t/a.csv", "t2"}:                         false,
		{"t/a-{day}.csv", "t/b-*.csv"}:            false,
	} {
		if a, b := "s3://lake/"+pair[0], "s3://lake/"+pair[1]; Overlap(a, b) != want || Overlap(b, a) != want {
			t.Errorf("Overlap(%s, %s) is not %t in both directions", a, b, want)
		}
	}
}
