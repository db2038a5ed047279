package tasks_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

func TestFailedRunKeepsTheRowsRejectedUntilThen(t *testing.T) {
	dir := t.TempDir()
	good := strings.Repeat("1,a\n", 3000)
	rows := "k,a\n" + good + "x,a\n" + good + "y,a\n0,a\n" + good + good + "z,a\n"
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte(rows), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		blocks []string
		want   int
	}{
		"a failing row": {[]string{`@source("file://in.csv", types=["k=int64"])`, `@step("derive", d="6 % k", on_error=fail)`}, 2},
		"max_rejected":  {[]string{`@source("file://in.csv", types=["k=int64"], max_rejected=1)`}, 3},
	} {
		for _, workers := range []int{0, 3} {
			cluster := &taskstest.Cluster{Workers: workers, TaskBytes: 8 << 10}
			got := run(t, compileIn(t, dir, pipeline(c.blocks...)), dir, stock.Program(), cluster, 0)
			if got.err == nil || strings.Count(got.rejectedUntilFailure, "\n") != c.want {
				t.Errorf("%s with %d workers: got %v and the rows %s, want %d", name, workers, got.err, got.rejectedUntilFailure, c.want)
			}
		}
	}
}
