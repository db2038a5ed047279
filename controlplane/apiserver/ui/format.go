package ui

import (
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/internal/overview"
)

// formatCount formats a number with thin spaces as thousands separators, following the SI convention.
func formatCount(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "\u202f" + s[i:]
	}
	return s
}

// formatCompact formats a number in at most ten characters, such as "12.3 M", for places with little space.
func formatCompact(n int64) string {
	switch {
	case n < 100_000:
		return formatCount(n)
	case n < 999_500:
		return fmt.Sprintf("%.3g\u202fk", float64(n)/1e3)
	case n < 999_500_000:
		return fmt.Sprintf("%.3g\u202fM", float64(n)/1e6)
	case n < 10_000_000_000:
		return fmt.Sprintf("%.1f\u202fbn", float64(n)/1e9)
	}
	return fmt.Sprintf("%.0f\u202fbn", float64(n)/1e9)
}

// truncate shortens s to at most limit characters, and marks the cut with an ellipsis.
func truncate(s string, limit int) string {
	if r := []rune(s); len(r) > limit {
		return string(r[:limit-1]) + "…"
	}
	return s
}

func rowCount(n int64) string {
	if n == 1 {
		return "1 row"
	}
	return formatCount(n) + " rows"
}

// displayTime is a timestamp prepared for display. page.js converts it to the user's time zone.
type displayTime struct{ RFC3339, Text string }

// newDisplayTime returns nil if t is not set.
func newDisplayTime(t *timestamppb.Timestamp) *displayTime {
	if t == nil {
		return nil
	}
	at := t.AsTime().UTC()
	return &displayTime{at.Format(time.RFC3339), at.Format("2006-01-02 15:04:05 UTC")}
}

// displayDuration is a duration prepared for display. While it is still growing, page.js counts up from Seconds.
type displayDuration struct {
	Seconds int64
	Text    string
	Running bool
}

// newDisplayDuration returns the time between start and stop. If stop is nil, the duration runs until now. It
// returns nil if start is nil.
func newDisplayDuration(start, stop *timestamppb.Timestamp) *displayDuration {
	if start == nil {
		return nil
	}
	end := time.Now()
	if stop != nil {
		end = stop.AsTime()
	}
	d := max(end.Sub(start.AsTime()), 0)
	return &displayDuration{int64(d.Seconds()), overview.Duration(d), stop == nil}
}

// truncateStart is like truncate, but keeps the end of s. The names in a project differ there.
func truncateStart(s string, limit int) string {
	if r := []rune(s); len(r) > limit {
		return "…" + string(r[len(r)-limit+1:])
	}
	return s
}
