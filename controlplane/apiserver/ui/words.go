package ui

import (
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/internal/overview"
)

// count writes a number with thin spaces between thousands, as SI has it, so that long ones can be read.
func count(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "\u202f" + s[i:]
	}
	return s
}

// brief writes a number in at most ten characters, such as "12.3 M", where there is little room.
func brief(n int64) string {
	switch {
	case n < 100_000:
		return count(n)
	case n < 999_500:
		return fmt.Sprintf("%.3g\u202fk", float64(n)/1e3)
	case n < 999_500_000:
		return fmt.Sprintf("%.3g\u202fM", float64(n)/1e6)
	case n < 10_000_000_000:
		return fmt.Sprintf("%.1f\u202fbn", float64(n)/1e9)
	}
	return fmt.Sprintf("%.0f\u202fbn", float64(n)/1e9)
}

// short cuts a text that is too long for its place.
func short(s string, most int) string {
	if r := []rune(s); len(r) > most {
		return string(r[:most-1]) + "…"
	}
	return s
}

func rowCount(n int64) string {
	if n == 1 {
		return "1 row"
	}
	return count(n) + " rows"
}

// instant is a time as a page shows it: page.js shows it in the reader's zone.
type instant struct{ Machine, Text string }

// moment is nil for a time that is not set.
func moment(t *timestamppb.Timestamp) *instant {
	if t == nil {
		return nil
	}
	at := t.AsTime().UTC()
	return &instant{at.Format(time.RFC3339), at.Format("2006-01-02 15:04:05 UTC")}
}

// span is a duration as a page shows it. While it grows, page.js counts on from Seconds.
type span struct {
	Seconds int64
	Text    string
	Grows   bool
}

// took is how long something took that may go on; nil if it has not begun.
func took(from, to *timestamppb.Timestamp) *span {
	if from == nil {
		return nil
	}
	end := time.Now()
	if to != nil {
		end = to.AsTime()
	}
	d := max(end.Sub(from.AsTime()), 0)
	return &span{int64(d.Seconds()), overview.Duration(d), to == nil}
}
