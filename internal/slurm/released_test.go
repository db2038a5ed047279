package slurm

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/tools/released"
)

// Each script and command line that the previous release's sbatch accepted must submit the same job. Notices may differ.
func TestSubmissionsOfThePreviousRelease(t *testing.T) {
	const transcript = "internal/slurm/testdata/sbatch.txt"
	text, err := os.ReadFile(filepath.Join(released.Source(t, transcript), transcript))
	if err != nil {
		t.Fatal(err)
	}
	a, notices, accepted := startAgent(t, &recordingAgent{}), regexp.MustCompile(`(?m)^! .*\n`), 0
	for _, want := range strings.Split(string(text), "$ ")[1:] {
		if !strings.Contains(want, "\n> ") {
			continue
		}
		accepted++
		if got := replay(t, a, want); notices.ReplaceAllString(got, "") != notices.ReplaceAllString(want, "") {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
	if accepted == 0 {
		t.Error("the transcript has no submissions")
	}
}
