package acceptance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/format/blob"
)

func blobPipeline(source, steps string) string {
	return "@source(" + source + ", format=blob)" + steps + "\n\n" + `@sink("file://out.jsonl")` + "\n\n" + `@dlq("file://bad.jsonl")`
}

func TestBlobs(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "docs/a.pdf", "%PDF\xff\x00")
	write(t, dir, "docs/empty.txt", "")
	write(t, dir, "docs/year=2026/b.parquet", "PAR1\x01")
	write(t, dir, "docs/year=2026/c.gz", "\x1f\x8b")
	write(t, dir, "docs/.hidden", "x")
	const a = `{"path":"docs/a.pdf","size":6,"content":"\\x25504446ff00"}`
	run(t, dir, blobPipeline(`"file://docs/"`, "")).wantRows(t, a, `{"path":"docs/empty.txt","size":0,"content":"\\x"}`,
		`{"path":"docs/year=2026/b.parquet","size":5,"content":"\\x5041523101"}`, `{"path":"docs/year=2026/c.gz","size":2,"content":"\\x1f8b"}`)
	run(t, dir, blobPipeline(`"file://docs/a.pdf"`, "")).wantRows(t, a)
	run(t, dir, blobPipeline(`"file://docs/*.doc"`, "")).wantError(t, "no files match")

	contract := func(properties string) string {
		write(t, dir, "c.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: c, properties: ["+properties+"]}]}")
		return ` @contract("c.yaml")`
	}
	years := contract("{name: year, logicalType: integer}, {name: size, logicalType: integer}")
	run(t, dir, blobPipeline(`"file://docs/*/*", hive_partitioning=true`, years)).wantRows(t, `{"year":2026,"size":5}`, `{"year":2026,"size":2}`)
	run(t, dir, blobPipeline(`"file://docs/"`, contract("{name: text, logicalType: string, required: true}"))).wantError(t, `no column "text"`)
}

func TestLargeBlobIsRejectedOnlyIfItIsRead(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "docs/large", "")
	write(t, dir, "docs/small", "x")
	if err := os.Truncate(filepath.Join(dir, "docs/large"), blob.MaxSize+1); err != nil {
		t.Fatal(err)
	}
	o := run(t, dir, blobPipeline(`"file://docs/"`, ""))
	if letters := strings.Join(o.deadLetters, ""); o.err != nil || len(o.rows) != 1 || !strings.Contains(letters, "limit is 64 MiB") || !strings.Contains(letters, "docs/large") {
		t.Errorf("got the rows %.200s and the dead letters %.500s: %v", o.rows, letters, o.err)
	}
	run(t, dir, blobPipeline(`"file://docs/"`, "\n\n"+`@step("select", fields=[size])`)).wantRows(t, `{"size":67108865}`, `{"size":1}`)
}

func TestMisuseOfBlobsAndAnnotations(t *testing.T) {
	const rows, annotations, out = `@source("file://docs/", format=blob, on_error=fail)`, `@source("table://system.annotations", on_error=fail`, `@sink("file://o.jsonl", on_error=fail)`
	for want, blocks := range map[string][]string{
		"supported only for sources": {rows, `@sink("file://o", format=blob)`},
		"format blob needs files":    {`@source("-", format=blob, on_error=fail)`, out},
		"applies only to text files": {`@source("file://docs/", format=blob, compression=gzip, on_error=fail)`, out},
		"needs a @contract":          {`@source("file://docs/", format=blob, hive_partitioning=true, on_error=fail)`, out},
		"is read-only":               {rows, `@sink("table://system.annotations")`},
		"has no versions":            {annotations + ", version=1)", out},
		"has its own contract":       {annotations + `) @contract("c.yaml")`, out},
		"cannot start a schedule":    {"@schedule(on=[system.annotations])\nScenario: S", annotations + ")", out},
	} {
		r, err := compile.Source(t.Context(), t.TempDir(), "p.dsl", []byte(strings.Join(blocks, "\n\n")))
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Diags.Render(); !r.Diags.HasErrors() || !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant the error %q", got, want)
		}
	}
	run(t, t.TempDir(), annotations+")\n\n"+out).wantError(t, "only a cluster has table system.annotations")
}

func TestModelGetsNoBinaryValues(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "img/a.png", "\x89PNG")
	write(t, dir, "p.md", "Label it.")
	write(t, dir, "label.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: c, properties: [{name: label, logicalType: string}]}]}")
	const ask = `@llm("mock:m", prompt="p.md", input=[content], output="label.yaml", budget="100 tokens")`
	for before, isRefused := range map[string]bool{
		"": true,
		sqlStep("SELECT [{'image': content}] AS content FROM src"):       true,
		sqlStep("SELECT decode(content, 'replace') AS content FROM src"): false,
		`@step("derive", content="string(content)")`:                     false,
	} {
		write(t, dir, "p.dsl", sourceAndStep("img/*.png", ", format=blob", before+"\n\n"+ask))
		if diags := warnings(t, dir); strings.Contains(diags, "holds binary values") != isRefused || !isRefused && diags != "" {
			t.Errorf("%s: unexpected diagnostics %q", before, diags)
		}
	}
}
