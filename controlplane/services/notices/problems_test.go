package notices

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	v1 "github.com/runink/runink/api/runink/v1"
)

// A problem is reported when a leader sees it twice in a row, and again only after it was absent twice in a row.
func TestEachProblemIsReportedOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var watch problemWatch
		var reported []string
		var seen string
		open := false
		for _, event := range rapid.StringMatching(`[+\-L]{30}`).Draw(t, "present, absent or new leader") {
			seen += string(event)
			switch event {
			case 'L':
				watch = problemWatch{}
				continue
			case '+':
				watch.observe([]*v1.HealthProblem{{Check: "disks", Reason: seen}})
			default:
				watch.observe(nil)
			}
			var u conditionsUpdate
			watch.update(&u, reported, time.Time{})
			reported = u.Reported.Problems
			want := !open && strings.HasSuffix(seen, "++")
			open = want || open && !strings.HasSuffix(seen, "--")
			if want != (len(u.Notices) == 1) {
				t.Fatalf("after %s, the notifications are %v", seen, u.Notices)
			}
		}
	})
}
