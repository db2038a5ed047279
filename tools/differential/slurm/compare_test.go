package slurm

import (
	"strings"
	"testing"
	"time"
)

// The comparison must not hide a difference behind what it normalizes.
func TestOnlyWhatCannotBeEqualIsIgnored(t *testing.T) {
	for _, c := range []struct {
		field, slurm, runink string
		want                 bool
	}{
		{"SubmitTime", "2027-01-03T06:25:54", "2027-01-03T06:25:57", true},
		{"EndTime", "2027-01-03T06:25:54", "2027-01-03T06:26:54", false},
		{"EndTime", "2027-01-03T06:25:54", "Unknown", false},
		{"end_time", "#1798957554", "1798957554", false},
		{"%M", "0:09", "0:11", true},
		{"%M", "0:09", "00:00:09", false},
		{"%m", "100M", "101M", false},
		{"TimeLimit", "5:00", "5:01", false},
		{"TotalCPU", "00:00.003", "00:00.120", true},
		{"TotalCPU", "00:00.003", "N/A", false},
	} {
		if got := equivalent(c.field, c.slurm, c.runink, 5*time.Second); got != c.want {
			t.Errorf("%s: %q and %q are equivalent: %t, want %t", c.field, c.slurm, c.runink, got, c.want)
		}
	}
}

func TestUnknownOptionIsAnError(t *testing.T) {
	m := &manual{letters: map[string]map[string]string{updateCommand: {"Comment": ""}, "squeue": {"me": "", "yaml": "", "colour": ""}}}
	if err := m.checkCoverage(); err == nil || !strings.HasSuffix(err.Error(), ": colour") {
		t.Errorf("got %v, want an error that names only --colour", err)
	}
}
