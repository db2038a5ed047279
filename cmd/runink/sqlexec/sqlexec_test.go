package sqlexec

import (
	"strings"
	"testing"
)

func TestIsLocalQuery(t *testing.T) {
	for line, want := range map[string]bool{
		"runink sql":                       true,
		"/usr/bin/runink sql -f q --out -": true,
		"runink":                           false,
		"runink help sql":                  false,
		"runink sql q --herd a":            false,
		"runink sql --context=a":           false,
		"runink sql --address a":           false,
		"runink sql --listen :5432":        false,
		"runink sql --help":                false,
		"runink sql -hn1":                  false,
		"/usr/lib/runink/slurm/sbatch sql": false,
	} {
		if got := isLocalQuery(strings.Fields(line)); got != want {
			t.Errorf("%s: got %t, want %t", line, got, want)
		}
	}
}
