package usagehistory

import (
	"fmt"
	"math"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

func report(s *Store, node, run string, second, cpus int64) {
	s.Record(node, time.Unix(second, 0), []*v1.AttemptUsage{{Key: &v1.SliceKey{Run: run, Epoch: 1}, Usage: &v1.Usage{UserMicros: cpus * second * 1e6, PeakMemory: cpus << 20}}})
}

func TestNodesThatReportAtDifferentTimes(t *testing.T) {
	const week = 7 * 24 * 3600
	var s Store
	for second := int64(30); second <= week; second += 30 {
		report(&s, "a", "r", second, 2)
		report(&s, "b", "r", second+17, 3)
		report(&s, "stranger", "r", second, 100)
	}
	all := s.Samples("r", 1, []string{"a", "b"})
	if n := len(all); n < maxPoints/2 || n > maxPoints || all[0].Time > week/16 || all[n-1].Time != week {
		t.Fatalf("the samples do not cover the week: %v", all)
	}
	for _, x := range all {
		if math.Abs(x.Cpus-5) > 0.01 || x.PeakMemory != 3<<20 {
			t.Errorf("got %v, want 5 CPUs and 3 MiB", x)
		}
	}
	if s.Samples("r", 1, []string{"a", "silent"}) != nil || s.Samples("r", 2, []string{"a"}) != nil || s.Samples("r", 1, nil) != nil {
		t.Error("got samples without reports from all nodes of the attempt")
	}
}

func TestEndedJobsAreEvicted(t *testing.T) {
	var s Store
	report(&s, "a", "long", 1, 1)
	s.Record("a", time.Unix(2, 0), nil) // the job is missing from one report
	report(&s, "a", "long", 3, 1)
	for i := range int64(2 * maxEnded) {
		report(&s, "b", fmt.Sprint(i), i, 1)
	}
	if len(s.series) != maxEnded+2 || len(s.Samples("long", 1, []string{"a"})) != 1 {
		t.Errorf("%d series remain, want %d including the running jobs", len(s.series), maxEnded+2)
	}
}
