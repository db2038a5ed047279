package filelist

import (
	"fmt"

	"github.com/runink/runink/internal/lazyregexp"
)

// dateInName matches a year with an optional month, day and hour, as in 2026-03-02, 20260302 and year=2026/month=3.
var dateInName = lazyregexp.New(`(?:^|\D)((?:19|20)\d\d)` + datePart + datePart + datePart + `(?:\D|$)`)

const datePart = `(?:(?:[-_/T]|%20|/[A-Za-z_]+=)?(\d\d?))?`

// dateOf returns a text that sorts like the first date in a name, or "" if there is none.
func dateOf(name string) string {
	parts := dateInName().FindStringSubmatch(name)
	if parts == nil {
		return ""
	}
	return fmt.Sprintf("%s%02s%02s%02s", parts[1], parts[2], parts[3], parts[4])
}

// dateRange is the period that a run has written. The files of other periods come from other inputs, even if those had the
// same name, and may be the only copy of their rows.
type dateRange struct{ first, last string }

func datesOf(names []string) (r dateRange) {
	for _, name := range names {
		date := dateOf(name)
		if r.first == "" || date != "" && date < r.first {
			r.first = date
		}
		r.last = max(r.last, date)
	}
	return r
}

// cover reports whether a name has no date, or one within the range.
func (r dateRange) cover(name string) bool {
	date := dateOf(name)
	return date == "" || r.first <= date && date <= r.last
}
