package acceptance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNextWriterRemovesAbandonedFiles(t *testing.T) {
	const noProcess = 1<<22 + 1 // above the largest process ID of Linux
	for uri, temp := range map[string]string{"file://out.jsonl": ".out.jsonl.tmp-%d-x", "table://t": ".runink/tables/..t.parquet.tmp-%d-x"} {
		dir := t.TempDir()
		abandoned, inUse := fmt.Sprintf(temp, noProcess), fmt.Sprintf(temp, os.Getpid())
		for _, name := range []string{abandoned, inUse, "in.csv"} {
			write(t, dir, name, "a\n1\n")
		}
		if got := run(t, dir, strings.Replace(copyPipeline("in.csv", ""), "file://out.jsonl", uri, 1)); got.err != nil {
			t.Fatal(got.err)
		}
		for name, stays := range map[string]bool{abandoned: false, inUse: true} {
			if _, err := os.Stat(filepath.Join(dir, name)); stays != (err == nil) {
				t.Errorf("%s: got %v; want it to exist: %t", name, err, stays)
			}
		}
	}
}
