package model

import (
	"math"
	"testing"
	"time"
)

func TestMeter(t *testing.T) {
	const hour, day = 3600, 86400
	now := time.Date(2030, 5, 15, 1, 0, 0, 0, time.UTC) // a Wednesday
	longAgo, hourAgo := now.AddDate(-2, 0, 0).UnixMilli(), now.Add(-time.Hour).UnixMilli()
	for _, c := range []struct {
		meter Meter
		want  float64
	}{
		{Meter{}, 100},
		{Meter{At: now.UnixMilli() + 5000}, 100},
		{Meter{At: hourAgo, Period: "daily"}, 100 + hour},
		{Meter{At: hourAgo, HalfLife: hour}, 50 + hour/2/math.Ln2},
		{Meter{At: longAgo, Period: "daily"}, hour},
		{Meter{At: longAgo, Period: "weekly"}, 3*day + hour},
		{Meter{At: longAgo, Period: "monthly"}, 14*day + hour},
		{Meter{At: longAgo, Period: "quarterly"}, 44*day + hour},
		{Meter{At: longAgo, Period: "yearly"}, 134*day + hour},
	} {
		c.meter.Seconds[1], c.meter.Rate[1] = 100, 1000
		if got := c.meter.AdvancedTo(now).Seconds; got[0] != 0 || math.Abs(got[1]-c.want) > 1e-6 {
			t.Errorf("%+v advances to %v, want %v GPU seconds", c.meter, got, c.want)
		}
	}
}
