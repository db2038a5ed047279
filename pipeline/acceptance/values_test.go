package acceptance

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// A sink that writes one file per value supports compression and Parquet. The data exceeds the sink's memory buffer,
// so the files are written in several segments, and must still be readable in full.
func TestCompressedFilePerValue(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const rows = 700_000
	dir := t.TempDir()
	var in bytes.Buffer
	in.WriteString("land,id,note\n")
	for i := range rows {
		land := "Chile"
		if i%1000 == 0 {
			land = fmt.Sprintf("L%d", i/1000%200)
		}
		fmt.Fprintf(&in, "%s,%d,note of row %d\n", land, i, i)
	}
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), in.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(dsl string) *local.Result {
		t.Helper()
		r, err := compile.Source(t.Context(), dir, "p.dsl", []byte("Feature: F\n\n  Scenario: S\n\n"+dsl+"\n    @dlq(\"file://bad.jsonl\")\n"))
		if err != nil {
			t.Fatal(err)
		}
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		res, err := local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), local.Options{})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	for _, suffix := range []string{"csv.gz", "jsonl.zst", "parquet"} {
		res := run(strings.ReplaceAll(`    @source("file://in.csv", name="in")
    Given rows

    @sink("file://SUFFIX/{land}.SUFFIX", name="out")
    Then there is a file for each country
`, "SUFFIX", suffix))
		files, err := filepath.Glob(filepath.Join(dir, suffix, "*."+suffix))
		if err != nil || len(files) != 201 {
			t.Errorf("got %d %s files, %v; want 201", len(files), suffix, err)
		}
		size := int64(0)
		for _, f := range files {
			info, err := os.Stat(f)
			if err != nil {
				t.Fatal(err)
			}
			size += info.Size()
		}
		if !slices.ContainsFunc(res.Outputs, func(o local.Output) bool { return o.Block == "out" && o.Bytes == size }) {
			t.Errorf("the files have %d bytes, but the run reports %+v", size, res.Outputs)
		}
		run(strings.ReplaceAll(`    @source("file://SUFFIX/*.SUFFIX", name="in")
    Given the files

    @step("aggregate", key=["land"], n="count()", ids="sum(id)")
    When they are summed

    @step("filter", where="land == 'Chile' || land == 'L7'")
    When two are left

    @step("sort", by=["land"], name="sorted")
    When they are sorted

    @sink("file://sums.csv", name="sums")
    Then sums are stored
`, "SUFFIX", suffix))
		got, err := os.ReadFile(filepath.Join(dir, "sums.csv"))
		if err != nil {
			t.Fatal(err)
		}
		n, ids := [2]int{}, [2]int{}
		for i := range rows {
			if k := i / 1000 % 200; i%1000 != 0 {
				n[0], ids[0] = n[0]+1, ids[0]+i
			} else if k == 7 {
				n[1], ids[1] = n[1]+1, ids[1]+i
			}
		}
		if want := fmt.Sprintf("land,n,ids\nChile,%d,%d\nL7,%d,%d\n", n[0], ids[0], n[1], ids[1]); string(got) != want {
			t.Errorf("%s: got %swant %s", suffix, got, want)
		}
	}
}
