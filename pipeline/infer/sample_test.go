package infer

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

func TestOnlyATruncatedSampleIsIncomplete(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rows.csv")
	const start = "id,text\n1,"
	if err := os.WriteFile(file, []byte(start+strings.Repeat("x", SampleSize+1-len(start))), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Files([]string{file}, "csv", plan.ReadOptions{}, 0); err != nil || !got.SampledAll {
		t.Errorf("a whole file: error = %v, or it was not sampled to its end", err)
	}
	if _, err := Samples([]string{file}, []string{file}, "csv", plan.ReadOptions{}, 0); err == nil {
		t.Error("a truncated record was sampled")
	}
}
