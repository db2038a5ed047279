package gobench

import (
	"slices"
	"testing"

	"github.com/runink/runink/tools/bench/measure"
)

func TestAddResults(t *testing.T) {
	const output = "goos: linux\nBenchmarkX/10-nodes/jobs-2 \t 3\t 9957 placements/s\nBenchmarkX/live/500\t1\t 0.059 processors\nPASS\n"
	want := []measure.Result{
		{Name: "x/10-nodes/jobs", Value: 9957, Unit: "placements/s", Note: "go test"},
		{Name: "x/live/500", Value: 0.059, Unit: "processors", Note: "go test"},
	}
	b := &measure.Bench{Group: "x"}
	if err := addResults(b, output, "go test"); err != nil || !slices.Equal(b.Results, want) {
		t.Errorf("got %v, %v; want %v", b.Results, err, want)
	}
	if err := addResults(b, "PASS\n", "go test"); err == nil {
		t.Error("a benchmark that did not run gave no error")
	}
}
