package acceptance

import (
	"slices"
	"strings"
	"testing"
)

// The files of one source may differ in layout and column types. Inference uses later files if the first one is not
// enough, and no value changes its meaning.
func TestFilesThatDiffer(t *testing.T) {
	const dsl = `Feature: F

  Scenario: S

    @source("file://in/*.csv", name="rows")
    Given the rows

    @sink("file://out.jsonl")
    Then they are stored

    @dlq("file://bad.jsonl")
`
	dir := t.TempDir()
	write(t, dir, "in/a.csv", "")
	write(t, dir, "in/b.csv", "zip,n\n")
	write(t, dir, "in/c.csv", "zip,n\n80331,1\n")
	write(t, dir, "in/d.csv", "N;Zip\n2.5;80333\n3;01067\n;80335\n")
	got := run(t, dir, dsl)
	if got.err != nil {
		t.Fatal(got.err)
	}
	if want := []string{`{"zip":"80331","n":1}`, `{"zip":"80333","n":2.5}`, `{"zip":"01067","n":3}`, `{"zip":"80335","n":null}`}; !slices.Equal(got.rows, want) {
		t.Errorf("rows = %s, want %s", strings.Join(got.rows, "\n"), want)
	}
	// Inference sees only a sample of a large file.
	write(t, dir, "in/e.csv", "zip,n\n"+strings.Repeat("1,1\n", 50_000)+"2,+3\n3,04\n")
	run(t, dir, dsl).wantError(t, "may be a code")

	empty := t.TempDir()
	write(t, empty, "in/a.csv", "")
	write(t, empty, "in/b.csv", "\n")
	if got := run(t, empty, dsl); got.err == nil || !strings.Contains(got.err.Error(), "empty") {
		t.Errorf("only empty files: error = %v, want it to contain \"empty\"", got.err)
	}
}
