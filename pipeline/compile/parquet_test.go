package compile

import (
	"os"
	"strings"
	"testing"
)

// A Parquet file is detected by its first bytes and provides its own columns. Options for text files are rejected.
func TestParquetSource(t *testing.T) {
	file, err := os.ReadFile("../format/parquet/testdata/lists.parquet")
	if err != nil {
		t.Fatal(err)
	}
	dir := writePipelineDir(t, map[string]string{"a.csv": string(file)})
	const rest = "\n\n@sink(\"file://o.parquet\")\n\n@dlq(\"file://r.jsonl\")\n"
	p := mustPlan(t, dir, `@source("file://a.csv")`+rest)
	if b := p.Find("a"); b.Format != "parquet" || len(p.Schemas[b.Out].Fields) != 5 {
		t.Errorf("got format %s with %d columns, want parquet with 5 columns", b.Format, len(p.Schemas[b.Out].Fields))
	}
	for _, key := range []string{`delimiter=";"`, "header=false", `encoding="cp850"`, "compression=gzip", `decimal=","`} {
		r, err := Source(t.Context(), dir, "x.dsl", []byte(`@source("file://a.csv", `+key+")"+rest))
		if err != nil {
			t.Fatal(err)
		}
		if text := r.Diags.Render(); !strings.Contains(text, "has format parquet") {
			t.Errorf("%s: got diagnostics:\n%s\nwant an error that names the format", key, text)
		}
	}
}
