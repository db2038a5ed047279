package acceptance

import (
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

func TestOlderFilesOfATableMayLackAColumn(t *testing.T) {
	dir := t.TempDir()
	const overwrite = "@partitioned(by=day, since=2026-03-01)\nFeature: F\n\n@source(\"file://in.csv\", on_error=fail)\n\n@sink(\"table://t\", mode=overwrite, time=day, on_error=fail)\n"
	for _, c := range [][2]string{{"2026-03-01", "day\n2026-03-01\n"}, {"2026-03-02", "day,extra\n2026-03-02,x\n"}} {
		write(t, dir, "in.csv", c[1])
		r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(overwrite))
		if err != nil || r.Diags.HasErrors() {
			t.Fatal(err, r.Diags.Render())
		}
		if _, err := local.Run(t.Context(), r.Plans[0], dir, map[string]string{"partition": c[0]}, stock.Program(), local.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	got := run(t, dir, strings.Replace(copyPipeline("t", ""), "file://t", "table://t", 1))
	got.wantRows(t, `{"day":"2026-03-01","extra":null}`, `{"day":"2026-03-02","extra":"x"}`)
	if got.notes != "" {
		t.Errorf("unexpected notes: %s", got.notes)
	}
}
