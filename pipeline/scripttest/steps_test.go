package scripttest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// BenchmarkSteps runs each step that buffers rows on two million rows of Parquet.
func BenchmarkSteps(b *testing.B) {
	const rows = 2_000_000
	dir := os.Getenv("RUNINK_ROWS") // Reusing a directory keeps the generation of the rows out of the profile.
	if dir == "" {
		dir = b.TempDir()
	}
	run := func(b *testing.B, source, steps, sink string) {
		dsl := fmt.Sprintf("@source(\"file://%s\", name=\"rows\")\n\n%s\n\n@sink(\"file://%s\", name=\"out\")\n\n@dlq(\"file://bad.jsonl\")\n", source, steps, sink)
		if _, err := Run(b.Context(), dir, dsl, Mode{}); err != nil {
			b.Fatal(err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "rows.parquet")); err != nil {
		text, r := []byte("id,name,shop,amount\n"), rand.New(rand.NewPCG(1, 2))
		for _, id := range r.Perm(rows) {
			text = fmt.Appendf(text, "%d,n%[1]d,%d,%d\n", id, r.IntN(50_000), r.IntN(1000))
		}
		if err := os.WriteFile(filepath.Join(dir, "rows.csv"), text, 0o644); err != nil {
			b.Fatal(err)
		}
		run(b, "rows.csv", "", "rows.parquet")
	}
	const (
		total = "\n\n" + `@step("aggregate", key=[], n="count()", sum="sum(amount)")`
		other = `@source("file://rows.parquet", name="other")` + "\n\n"
	)
	for _, c := range [][4]string{
		{"read_parquet", "rows.parquet", total},
		{"read_csv", "rows.csv", total},
		{"write_parquet", "rows.parquet", "", "out.parquet"},
		{"write_csv", "rows.parquet", ""},
		{"aggregate_few", "rows.parquet", `@step("aggregate", key=[shop], amount="sum(amount)")` + total},
		{"aggregate_many", "rows.parquet", `@step("aggregate", key=[name], amount="sum(amount)")` + total},
		{"distinct", "rows.parquet", `@step("distinct", key=[name])` + total},
		{"sort", "rows.parquet", `@step("sort", by=[name])` + total},
		{"top", "rows.parquet", `@step("top", n=2, by=["-amount"], key=[shop])` + total},
		{"window", "rows.parquet", `@step("window", key=[shop], by=[id], before="lag(amount)")` + total},
		{"join_integer", "rows.parquet", other + `@step("join", from="rows", with="other", on="id=id")` + total},
		{"join_text", "rows.parquet", other + `@step("join", from="rows", with="other", on="name=name")` + total},
	} {
		b.Run(c[0], func(b *testing.B) {
			for b.Loop() {
				run(b, c[1], c[2], cmp.Or(c[3], "out.csv"))
			}
		})
	}
}
