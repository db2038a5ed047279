package iceberg

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
)

// adoptedColumns holds, for each type, ordinary values and then those that rule out adoption.
var adoptedColumns = []struct{ typ, values, obstacles string }{
	{"BIGINT", "0 -1 9223372036854775807", ""},
	{"INTEGER", "7 -2147483648", ""},
	{"BOOLEAN", "true false", ""},
	{"DOUBLE", "0 -0.0 1e308 -Infinity", "NaN"},
	{"REAL", "0.1 -3", "NaN"},
	{"DECIMAL(15,2)", "-0.01 9999999999999.99", ""},
	{"DECIMAL(38,4)", "-1.5 1234567890123456789012345.5", ""},
	{"VARCHAR", "a Zürich " + strings.Repeat("é", 200) + " \U0010FFFF", ""},
	{"DATE", "2026-01-01 0001-01-01", "infinity"},
	{"TIMESTAMP", "2026-01-01T10:00:00.000001 1969-12-31T23:59:59", "-infinity"},
	{"TIMESTAMPTZ", "2026-01-01T10:00:00+02", "infinity"},
	{"TIME", "00:00:00 23:59:59.5", ""},
	{"UUID", "ffffffff-0000-0000-0000-000000000001 00000000-0000-0000-0000-000000000002", ""},
	{"UTINYINT", "0 255", ""},
	{"INTEGER[]", "[1,2]", ""},
}

// engineParquet returns the file that the engine writes for a column with the given texts.
func engineParquet(t *testing.T, typ string, texts []string) []byte {
	dir := t.TempDir()
	rows := "(0, NULL), (1, '" + strings.Join(texts, "'), (1, '") + "')"
	dsl := fmt.Sprintf("Feature: Rows\n\n@step(\"sql\", on_error=fail)\nWhen it runs\n\"\"\"\nSELECT n, CAST(x AS %s) AS x FROM (VALUES %s) t(n, x)\n\"\"\"\n\n"+
		"@sink(\"file://rows.parquet\", on_error=fail)\n", typ, rows)
	compiled := connectortest.Compile(t, dir, dsl, "")
	if compiled.Diags.HasErrors() {
		t.Fatal(compiled.Diags.Render())
	}
	must(local.Run(t.Context(), compiled.Plans[0], dir, nil, stock.Program(), local.Options{Workers: 1, Memory: 64 << 20}))
	return must(os.ReadFile(filepath.Join(dir, "rows.parquet")))
}

// describeData returns a data file's statistics and rows.
func describeData(t *testing.T, table *table, f iceberg.DataFile) (all []any) {
	content := must(table.store.Open(t.Context(), f.FilePath()))
	byID := projection{fields: table.fields(), matches: func(f *field, c *parquet.Column) bool { return f.ID == c.ID() }}
	must(0, byID.scan(content, 0, allExcept(nil), func(_ int64, row parquet.Row) error {
		all = append(all, fmt.Sprintf("%+v", row))
		return nil
	}))
	return append(all, f.Count(), f.ValueCounts(), f.NullValueCounts(), f.NaNValueCounts(), f.LowerBoundValues(), f.UpperBoundValues())
}

// An adopted file has the rows and the statistics of one that is written again.
func TestAdoptedFiles(t *testing.T) {
	random, adopted := rand.New(rand.NewPCG(1, 1)), map[string]bool{}
	for _, c := range adoptedColumns {
		for round := range 4 {
			texts := strings.Fields(c.values)
			random.Shuffle(len(texts), func(i, k int) { texts[i], texts[k] = texts[k], texts[i] })
			texts = texts[:1+random.IntN(len(texts))]
			hasObstacle := round == 0 && c.obstacles != ""
			if hasObstacle {
				texts = append(texts, c.obstacles)
			}
			content := sectionOf(engineParquet(t, c.typ, texts))
			in := input{{content: content, end: int64(1 + len(texts))}}
			table, _, err := newTable(t).client.tableFor(t.Context(), in)
			must(0, err)
			files := must(table.adopt(t.Context(), table.fields(), content))
			if files == nil {
				continue
			}
			if hasObstacle {
				t.Fatalf("%s %q is adopted", c.typ, texts)
			}
			adopted[c.typ] = true
			written := must(table.writeAll(t.Context(), table.fields(), in))
			if d := cmp.Diff(describeData(t, table, written[0]), describeData(t, table, files[0]), cmp.Comparer(bytes.Equal)); d != "" {
				t.Errorf("%s %q: -written +adopted:\n%s", c.typ, texts, d)
			}
		}
	}
	if !adopted["BIGINT"] || !adopted["DOUBLE"] || !adopted["VARCHAR"] || !adopted["DATE"] || !adopted["DECIMAL(15,2)"] || adopted["INTEGER[]"] {
		t.Errorf("the adopted types are %v", adopted)
	}
}
