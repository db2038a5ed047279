package operator

import (
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
)

func TestCalendarPanes(t *testing.T) {
	for name, c := range map[string]struct {
		calendar             string
		length               time.Duration
		zone, at, start, end string
	}{
		"seven days start on Thursday": {"", plan.Week, "UTC", "2024-05-01T12:00:00Z", "2024-04-25T00:00:00Z", "2024-05-02T00:00:00Z"},
		"week across New Year":         {plan.Weeks, plan.Week, "", "2021-01-03T23:59:59Z", "2020-12-28T00:00:00Z", "2021-01-04T00:00:00Z"},
		"short week":                   {plan.Weeks, plan.Week, "Europe/Paris", "2024-03-31T12:00:00Z", "2024-03-25T00:00:00+01:00", "2024-04-01T00:00:00+02:00"},
		"week without a Friday":        {plan.Weeks, plan.Week, "Pacific/Apia", "2011-12-30T12:00:00Z", "2011-12-26T00:00:00-10:00", "2012-01-02T00:00:00+14:00"},
		"fortnight before the origin":  {plan.Weeks, 2 * plan.Week, "", "2000-01-01T00:00:00Z", "1999-12-20T00:00:00Z", "2000-01-03T00:00:00Z"},
		"leap month":                   {plan.Months, plan.Month, "America/Los_Angeles", "2024-03-01T07:00:00Z", "2024-02-01T00:00:00-08:00", "2024-03-01T00:00:00-08:00"},
		"skipped midnight":             {plan.Months, plan.Month, "America/Asuncion", "2023-10-15T00:00:00Z", "2023-10-01T01:00:00-03:00", "2023-11-01T00:00:00-03:00"},
		"repeated midnight":            {plan.Months, plan.Month, "America/Havana", "2020-11-01T04:30:00Z", "2020-11-01T00:00:00-04:00", "2020-12-01T00:00:00-05:00"},
		"quarter before 1970":          {plan.Months, 3 * plan.Month, "", "1741-12-31T00:00:00Z", "1741-10-01T00:00:00Z", "1742-01-01T00:00:00Z"},
		"last decade":                  {plan.Months, 120 * plan.Month, "", "2199-12-31T00:00:00Z", "2190-01-01T00:00:00Z", "2200-01-01T00:00:00Z"},
	} {
		t.Run(name, func(t *testing.T) {
			nanos := func(text string) int64 {
				at, err := time.Parse(time.RFC3339, text)
				if err != nil {
					t.Fatal(err)
				}
				return at.UnixNano()
			}
			for _, at := range []int64{nanos(c.at), nanos(c.start), nanos(c.end) - 1} {
				p, err := NewPanes(&plan.Timed{Size: c.length, Every: c.length, Calendar: c.calendar, Zone: c.zone})
				if err != nil {
					t.Fatal(err)
				}
				if start, end := p.Start(p.Of(at)), p.End(at); start != nanos(c.start) || end != nanos(c.end) {
					t.Errorf("%s is in [%s, %s), want [%s, %s)", time.Unix(0, at), time.Unix(0, start), time.Unix(0, end), c.start, c.end)
				}
			}
		})
	}
}
