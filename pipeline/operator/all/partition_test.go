package all_test

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/local"
)

const partitionedSinksDSL = `Feature: sales

  @param("run", default="{year}")
  Scenario: a file for each value

    @source("file://sales.csv", name="sales")
    Given the sales

    @sink("file://out/{land}/{year}.csv", name="csv")
    Then there is a file for each country and year

    @sink("file://arrays/${run}-{land}.json", name="array")
    And an array for each country

    @dlq("file://rejected.jsonl", name="bad")
`

// readTree returns the contents of all files under dir, keyed by relative path.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		rel, relErr := filepath.Rel(dir, path)
		out[rel] = string(b)
		if err != nil {
			return err
		}
		return relErr
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestFileForEachValue(t *testing.T) {
	var in strings.Builder
	in.WriteString("land,year,amount\nPerú,2024,1\n../x,2024,2\n,2024,3\n.hidden,2023,4\n")
	for i := range 30000 {
		in.WriteString([]string{"Chile", "Perú"}[i%2] + ",2025," + strings.Repeat("9", i%9+1) + "\n")
	}
	dir := t.TempDir()
	writeFile(t, dir, "sales.csv", in.String())
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(partitionedSinksDSL))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	p := r.Plans[0]
	res, err := local.Run(t.Context(), p, dir, nil, engine.Program{}, local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if res.Outputs[0].Rows != 30003 || res.Outputs[1].Rows != 30003 {
		t.Errorf("outputs = %+v, want 30003 rows in each of the first two", res.Outputs)
	}
	got := readTree(t, dir)
	for name, want := range map[string]string{
		"out/Perú/2024.csv":           "land,year,amount\nPerú,2024,1\n",
		"out/%2E.%2Fx/2024.csv":       "land,year,amount\n../x,2024,2\n",
		"out/%2Ehidden/2023.csv":      "land,year,amount\n.hidden,2023,4\n",
		"arrays/{year}-%2E.%2Fx.json": "[\n{\"land\":\"../x\",\"year\":2024,\"amount\":2}\n]\n",
	} {
		if got[name] != want {
			t.Errorf("%s contains %q, want %q", name, got[name], want)
		}
	}
	if n := strings.Count(got["out/Chile/2025.csv"], "\n"); n != 15001 {
		t.Errorf("got %d lines for Chile, want 15001", n)
	}
	var list []any
	if err := json.Unmarshal([]byte(got["arrays/{year}-Perú.json"]), &list); err != nil || len(list) != 15001 {
		t.Errorf("got %d rows for Perú, want 15001; error: %v", len(list), err)
	}
	if bad := got["rejected.jsonl"]; strings.Count(bad, "\n") != 2 || !strings.Contains(bad, "an empty or null value cannot be used in a file name") {
		t.Errorf("dead letters = %s, want 2 for an empty value in a file name", bad)
	}
	maps.DeleteFunc(got, func(name, _ string) bool { return strings.Contains(name, ".runink-files-") })
	if len(got) != 2+5+4 {
		t.Errorf("got %d files, want 11", len(got))
	}
}

// Partition file names follow the conventions of other tools, match a * glob, and are valid on disk.
func TestPartitionFileNames(t *testing.T) {
	longest := strings.Repeat("x", 255-len(".jsonl"))
	dir := t.TempDir()
	writeFile(t, dir, "in.csv", "x\n_a\nb=c#'[]\n"+longest+"\n"+longest+"y\n")
	const dsl = `@source("file://in.csv", name="in")

@sink("file://out/{x}.jsonl", name="files")

@sink("file://hive/x={x}/a.jsonl", name="folders", from="in")

@dlq("file://rejected.jsonl", from=["in", "files", "folders"])
`
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	if _, err := local.Run(t.Context(), r.Plans[0], dir, nil, engine.Program{}, local.Options{}); err != nil {
		t.Fatal(err)
	}
	got := readTree(t, dir)
	for _, name := range []string{"out/%5Fa.jsonl", "out/b=c#'[].jsonl", "out/" + longest + ".jsonl", "hive/x=_a/a.jsonl", "hive/x=b%3Dc%23%27%5B%5D/a.jsonl", "hive/x=" + longest + "y/a.jsonl"} {
		if got[name] == "" {
			t.Errorf("%s is missing", name)
		}
	}
	if bad := got["rejected.jsonl"]; strings.Count(bad, "\n") != 1 || !strings.Contains(bad, "too long for a file name") {
		t.Errorf("dead letters = %s, want 1 for a file name that is too long", bad)
	}
}

func TestDeltaLakeTableIsRejected(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "t", "_delta_log"), 0o755); err != nil {
		t.Fatal(err)
	}
	writeFile(t, dir, "t/_delta_log/00000000000000000000.json", "{}")
	writeFile(t, dir, "t/a.csv", "a\n1\n")
	for _, path := range []string{"t", "t/*.csv"} {
		r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(`@source("file://`+path+`", name="in", format=csv, on_error=fail)`+"\n\n"+`@sink("file://out.csv")`))
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Diags.Render(); !r.Diags.HasErrors() || !strings.Contains(got, "Delta Lake") {
			t.Errorf("%s: diagnostics = %s, want an error that mentions Delta Lake", path, got)
		}
	}
}
