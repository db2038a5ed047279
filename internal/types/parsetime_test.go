package types

import "testing"

func TestEdgesOfTimes(t *testing.T) {
	for _, c := range []struct {
		typ        Type
		text, want string // want is empty for an error
	}{
		{Date, " INFINITY ", "infinity"},
		{TimestampTZ, "-inf", "-infinity"},
		{Time, "infinity", ""},
		{Date, "5881580-07-10", "5881580-07-10"},
		{Date, "5881580-07-11", ""},
		{Date, "-0043-03-15", "0044-03-15 (BC)"},
		{Date, "-0043-03-15 (BC)", ""},
		{Timestamp, "294247-01-10 04:00:54.775806", "294247-01-10 04:00:54.775806"},
		{Timestamp, "294247-01-10 04:00:54.775807", ""},
		{Timestamp, "290309-12-21 (BC) 23:59:59", ""},
		{Time, "11:", "11:00:00"},
		{Interval, "12:00:00+02", ""},
		{Interval, "12:00:00 2 days", "2 days 12:00:00"},
	} {
		got := ""
		if v, err := c.typ.Parse(c.text); err == nil {
			got = c.typ.Format(v)
		}
		if got != c.want {
			t.Errorf("%q as %s: got %q, want %q", c.text, c.typ, got, c.want)
		}
	}
}
