package lint

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
)

// ForeignZone returns the time zone that a file declares for a column, or "" if that is UTC or there is none.
func ForeignZone(f *plan.Field) string {
	zone := f.Storage().Zone
	if f.Type != "time" || slices.Contains([]string{plan.Local, "Etc/UTC", "GMT", "Z", "+00:00"}, zone) {
		return ""
	}
	return zone
}

// ignoredZone checks whether n evaluates timestamps in UTC although they are stored with another time zone. It
// returns that zone, or "" if there is none.
func ignoredZone(n *expr.Node, in *graph.Schema) string {
	for _, arg := range n.Args {
		if n.Op != expr.OpCall || arg.Kind != expr.Time {
			continue
		}
		if zone := ForeignZone(&plan.Field{Type: "time", Stored: graph.StoredOf(arg, in)}); zone != "" && dependsOnZone(n, zone) {
			return zone
		}
	}
	return ""
}

// dependsOnZone reports whether a call has another result in a time zone than in UTC.
func dependsOnZone(call *expr.Node, zone string) bool {
	switch call.Name {
	case "year", "month", "day", "weekday", "week", "weekYear", "hour", "date", "addMonths", "monthsBetween", "daysBetween":
		return true
	case "minute":
		return !differsByWholeHours(zone)
	case "truncate":
		unit := call.Args[1].Text
		return unit != "minute" && !strings.HasSuffix(unit, "second") && (unit != "hour" || !differsByWholeHours(zone))
	case "format": // With its offset, the text is the same instant.
		return !slices.ContainsFunc([]string{"Z07", "-07", "MST"}, func(offset string) bool { return strings.Contains(call.Args[1].Text, offset) })
	}
	return false
}

// differsByWholeHours judges a zone by its offsets in the winter and summer of one year, so that a plan does not depend on
// the day of its compilation.
func differsByWholeHours(zone string) bool {
	location, err := types.Zone(zone)
	if err != nil { // It is an offset, such as +05:30.
		return strings.HasSuffix(zone, ":00")
	}
	return !slices.ContainsFunc([]time.Month{time.January, time.July}, func(month time.Month) bool {
		return time.Date(2025, month, 1, 0, 0, 0, 0, time.UTC).In(location).Minute() != 0
	})
}
