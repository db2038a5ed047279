package plan

import (
	"testing"
	"time"
	_ "time/tzdata" // so that the test does not depend on the host's zones

	"pgregory.net/rapid"
)

// The zones change their clocks at night, at midnight, by half an hour, and not at all.
var testZones = []string{"", "America/New_York", "America/Sao_Paulo", "America/Havana", "Australia/Lord_Howe", "Asia/Kathmandu", "Pacific/Apia"}

func TestPartitionsCoverTimeOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		by, zone := rapid.SampledFrom(PartitionUnits).Draw(t, "by"), rapid.SampledFrom(testZones).Draw(t, "zone")
		if by == ByHour {
			zone = ""
		}
		c, err := NewCalendar(by, zone)
		if err != nil {
			t.Fatal(err)
		}
		at := time.Unix(rapid.Int64Range(1e9, 2e9).Draw(t, "time"), 0).In(c.zone)
		if _, change := at.ZoneBounds(); !change.IsZero() {
			at = change.Add(time.Duration(rapid.IntRange(-6, 6).Draw(t, "half hours")) * 30 * time.Minute)
		}
		p := c.At(at)
		if at.Before(p.Start) || !at.Before(p.End) {
			t.Fatalf("%s is not in %+v", at, p)
		}
		if next := c.Next(p); !next.Start.Equal(p.End) || next.Name <= p.Name || c.Previous(next) != p {
			t.Fatalf("%+v is followed by %+v", p, next)
		}
		if parsed, err := c.Parse(p.Name); err != nil || parsed != p {
			t.Fatalf("%+v is parsed as %+v, %v", p, parsed, err)
		}
		clock := func(t time.Time) string { return t.In(c.zone).Format(time.DateTime) }
		if start := p.LocalStart.Format(time.DateTime); clock(p.Start) < start || clock(p.Start.Add(-time.Second)) >= start {
			t.Fatalf("%+v does not start when the clocks reach %s", p, start)
		}
	})
}

func TestDaysOfDaylightSaving(t *testing.T) {
	c, err := NewCalendar(ByDay, "America/New_York")
	if err != nil {
		t.Fatal(err)
	}
	for name, hours := range map[string]float64{"2026-03-08": 23, "2026-03-09": 24, "2026-11-01": 25} {
		if p, err := c.Parse(name); err != nil || p.End.Sub(p.Start).Hours() != hours {
			t.Errorf("%s = %+v, %v; want %v hours", name, p, err, hours)
		}
	}
}
