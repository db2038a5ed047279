package iceberg

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/runink/runink/sdk/connector"
)

// Days are overwritten, directly or through staged files, in a table whose first file has rows of all days.
func TestOverwriteReplacesExactlyOneDay(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		typ := rapid.SampledFrom([]string{"date", "timestamp", "timestamptz"}).Draw(r, "type")
		layout := rapid.SampledFrom([]string{"format_version=2", "format_version=3", "partition_by=day(at)", "partition_by=month(at)"}).Draw(r, "layout")
		header, start := "id:long at:"+typ, time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
		spelling := map[string]string{"date": time.DateOnly, "timestamp": "2006-01-02T15:04:05.999999", "timestamptz": time.RFC3339Nano}[typ]
		f, days, ids := newTable(t, layout), map[int][]string{}, 0
		drawRows := func(day int) (text string) {
			days[day] = nil
			for _, offset := range rapid.SliceOfN(rapid.SampledFrom([]time.Duration{0, 24*time.Hour - time.Microsecond}), 0, 2).Draw(r, "times") {
				ids++
				days[day] = append(days[day], fmt.Sprint(ids))
				text += fmt.Sprint("; ", ids, " ", start.AddDate(0, 0, day).Add(offset).Format(spelling))
			}
			return text
		}
		days[-1] = []string{"0"}
		f.write(header + "; 0 -" + drawRows(0) + drawRows(1) + drawRows(2))
		for i, day := range rapid.SliceOfN(rapid.IntRange(0, 2), 1, 3).Draw(r, "days") {
			f.sink.Options[optionMode] = modeOverwrite
			f.sink.Range = &connector.TimeRange{Column: "at", From: start.AddDate(0, 0, day), To: start.AddDate(0, 0, day+1)}
			if id, text := fmt.Sprint("run", i), header+drawRows(day); rapid.Bool().Draw(r, "staged") {
				f.check(new(tables).Commit(t.Context(), f.sink, id, []connector.Receipt{f.stage(id, text)}))
			} else {
				f.check(new(tables).Publish(t.Context(), f.sink, f.publication(text)))
			}
			var got []string
			for row := range strings.SplitSeq(f.rowsOf(must(f.splits())), ";") {
				got = append(got, strings.Fields(row)[0])
			}
			slices.Sort(got)
			if want := slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(days))...))); !slices.Equal(got, want) {
				r.Fatalf("the table has the rows %v, want %v", got, want)
			}
		}
	})
}
