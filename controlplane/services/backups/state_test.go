package backups

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/health"
)

func TestRetentionKeepsTheNewestAndTheLastCompleteBackup(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keep := rapid.IntRange(1, 4).Draw(t, "keep")
		var all, kept, complete []backup
		for i, lost := range rapid.SliceOf(rapid.IntRange(0, 2)).Draw(t, "lost") {
			b := backup{Sequence: uint64(i), Lost: lost}
			all = append(all, b)
			if lost == 0 {
				complete = []backup{b}
			}
			want := all[max(0, len(all)-keep):]
			if len(complete) > 0 && !slices.Contains(want, complete[0]) {
				want = slices.Concat(complete, want)
			}
			if kept = retained(append(kept, b), keep); !slices.Equal(kept, want) {
				t.Fatalf("kept %v, want %v", kept, want)
			}
		}
	})
}

func TestOverdueBackupIsCritical(t *testing.T) {
	start := time.Now()
	for every, limit := range map[time.Duration]time.Duration{time.Minute: 61 * time.Minute, 6 * time.Hour: 12 * time.Hour} {
		for _, st := range []state{{Requested: start}, {Requested: start.Add(limit), Backups: []backup{{Time: start}}}} {
			st.Every = every
			late := st.problems(start.Add(limit + 1))
			if len(st.problems(start.Add(limit))) > 0 || len(late) != 1 || late[0].Severity != health.Critical {
				t.Errorf("%+v must become critical after %s, but has %v", st, limit, late)
			}
		}
	}
}
