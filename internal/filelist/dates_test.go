package filelist

import "testing"

func TestOnlyTheWrittenPeriodIsCovered(t *testing.T) {
	for _, c := range []struct {
		written []string
		name    string
		want    bool
	}{
		{[]string{"DE.csv"}, "FR.csv", true},
		{nil, "FR.csv", true},
		{nil, "2026-03-02.csv", false},
		{[]string{"2026-03-03/a.csv"}, "2026-03-02/a.csv", false},
		{[]string{"2026-03-03/a.csv"}, "2026-03-04/a.csv", false},
		{[]string{"2026-03-03/shop5.csv"}, "2026-03-03/shop7.csv", true},
		{[]string{"20260301.csv", "null.csv", "20260303.csv"}, "20260302.csv", true},
		{[]string{"year=2026/month=9/a.csv", "year=2026/month=11/a.csv"}, "year=2026/month=10/a.csv", true},
		{[]string{"year=2026/month=10/a.csv"}, "year=2026/month=9/a.csv", false},
	} {
		if got := datesOf(c.written).cover(c.name); got != c.want {
			t.Errorf("%q cover %s: got %t, want %t", c.written, c.name, got, c.want)
		}
	}
}
