package planner_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// outcome holds the user-visible results of a run.
type outcome struct {
	rows, rejected string
	counts         map[string]engine.Count
}

func run(t *testing.T, dir, dsl string, memory int64) (o outcome, notes string, usage map[string]engine.Usage) {
	t.Helper()
	dsl += "\n@sink(\"file://out.jsonl\")\n@dlq(\"file://bad.jsonl\")\n"
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(strings.ReplaceAll(dsl, "\n@", "\n\n@")))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	all, err := engine.Notes(r.Plans[0], dir, formats.All)
	if err != nil {
		t.Fatal(err)
	}
	res, err := local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), local.Options{Workers: 3, Memory: memory})
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil && !os.IsNotExist(err) { // a @dlq that no row can reach has no file
			t.Fatal(err)
		}
		return string(b)
	}
	o = outcome{read("out.jsonl"), read("bad.jsonl"), map[string]engine.Count{}}
	for name, c := range res.Counts {
		c.Bytes = 0
		if !strings.HasPrefix(name, "apart") {
			o.counts[name] = c
		}
	}
	return o, fmt.Sprint(all), res.Usage
}

// apart is a step that keeps all rows, and through which nothing is pushed down.
const apart = "@step(\"sample\", fraction=1, name=\"apart\")\n"

type sale struct {
	ID    int64   `parquet:"id"`
	Shop  string  `parquet:"shop,dict"`
	Price float64 `parquet:"price"`
	Cents int64   `parquet:"cents,decimal(2:18)"`
	Day   int32   `parquet:"day,date,dict"`
	Stars *int32  `parquet:"stars,optional"`
}

// writeSales writes ten row groups of a hundred rows each. Only group 7 contains a null, and only group 3 contains a
// NaN.
func writeSales(t *testing.T, path string) *parquet.File {
	t.Helper()
	var (
		file bytes.Buffer
		zero float64
	)
	w := parquet.NewGenericWriter[sale](&file, parquet.MaxRowsPerRowGroup(100))
	for i := range 1000 {
		s := sale{int64(i), fmt.Sprint("shop-", i/100, i%3), float64(i) / 2, int64(i), int32(i / 10), new(int32(i / 100))}
		switch i {
		case 750:
			s.Stars = nil
		case 350:
			s.Price = zero / zero
		}
		if _, err := w.Write([]sale{s}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, file.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	f, err := parquet.OpenFile(bytes.NewReader(file.Bytes()), int64(file.Len()))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// corruptExcept destroys the data pages of a leaf column in all row groups but those whose digits are in read.
func corruptExcept(t *testing.T, path string, file *parquet.File, leaf int, read string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i, g := range file.Metadata().RowGroups {
		if !strings.Contains(read, fmt.Sprint(i)) {
			clear(data[g.Columns[leaf].MetaData.DataPageOffset:][:8])
		}
	}
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
}

// A filter returns the same rows with and without pushdown. The test corrupts the row groups that pushdown must
// skip, so it fails if any of them is read.
func TestRowGroupsAreSkipped(t *testing.T) {
	for _, tc := range []struct{ where, nulls, read string }{
		{"id >= 900", "", "9"},
		{"200 > id", "", "01"},
		{"id == 99 or id == 500", "", "05"},
		{"id in [5, 705]", "", "07"},
		{"not (id < 800)", "", "89"},
		{"id < 0", "", ""},
		{"shop == 'shop-41'", "", "4"},
		{"day < date('1970-01-11') and cents > 0.5", "", "0"},
		{"cents > 8.99", "", "9"},
		{"price > 450", "", "9"},
		{"not (price < 450)", "", "0123456789"}, // min/max statistics do not cover NaN
		{"stars == 2", "", "27"},                // the row with the null must be rejected
		{"stars == 2", "@nulls(sql)", "2"},
		{"stars == nil", "", "7"},
		{"id < 100 and 10 % (id - 500) == 0", "", "0"},
		{"10 % (id - 500) == 0 and id < 100", "", "0123456789"}, // the row that divides by zero must be rejected
	} {
		t.Run(tc.where+tc.nulls, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "sales.parquet")
			file := writeSales(t, path)
			source := tc.nulls + "\nScenario: sales\n@source(\"file://sales.parquet\")\n"
			filter := fmt.Sprintf("@step(\"filter\", where=%q)\n@step(\"select\", fields=[id, shop, day])", tc.where)
			want, notes, _ := run(t, dir, source+apart+filter, 0)
			if strings.Contains(notes, "skips") {
				t.Fatal(notes)
			}
			corruptExcept(t, path, file, 0, tc.read)
			if got, notes, _ := run(t, dir, source+filter, 0); !reflect.DeepEqual(got, want) || !strings.Contains(notes, "skips the row groups") {
				t.Errorf("got %+v\nwant %+v\nnotes, which must mention skipped row groups: %s", got, want, notes)
			}
		})
	}
}

// A join that builds on its small first input returns the same rows in the same order, and uses little memory.
func TestJoinBuildsOnTheSmallerSide(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	large := []byte("id,name,note\n")
	for i := range 150_000 {
		large = fmt.Appendf(large, "%d,n%[1]d,the note of row %d\n", i%50_000, i)
	}
	for name, data := range map[string][]byte{"large.csv": large, "small.csv": []byte("key,word\n7,n7\n,\n60000,x\n3,n4\n7,n3\n")} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const sources = "@source(\"file://small.csv\")\n@source(\"file://large.csv\")\n"
	for _, join := range []string{`on="key=id"`, `on="word=name", kind=left`, `on=["key=id", "word=name"], kind=anti`, `on="key=id", kind=semi, where="word == name"`} {
		step := `@step("join", from="small", with="%s", ` + join + ")"
		want, notes, _ := run(t, dir, sources+"@step(\"sort\", from=\"large\", by=[id], name=\"apart\")\n"+fmt.Sprintf(step, "apart"), 0)
		if strings.Contains(notes, "builds on") || want.rows == "" {
			t.Fatal(notes, want)
		}
		for _, memory := range []int64{0, 64 << 10} {
			got, notes, usage := run(t, dir, sources+fmt.Sprintf(step, "large"), memory)
			if u := usage["join"]; !reflect.DeepEqual(got, want) || !strings.Contains(notes, "builds on the side of small") || u.Memory > 4<<10 || u.Spilled > 0 {
				t.Errorf("%s: got %+v\nwant %+v\nnotes, which must mention the swap: %s\nusage, which must be at most 4 KiB without spilling: %+v", join, got, want, notes, u)
			}
		}
	}
}

func TestNotes(t *testing.T) {
	dir := t.TempDir()
	writeSales(t, filepath.Join(dir, "sales.parquet"))
	_, notes, _ := run(t, dir, `@source("file://sales.parquet")
@step("select", fields=[id, day])
@step("sort", by=["-id"])
@step("limit", n=2)`, 0)
	for _, want := range []string{"decodes 2 of its 6 columns: id, day", "keeps only the first 2 rows"} {
		if !strings.Contains(notes, want) {
			t.Errorf("notes = %s, want them to contain %q", notes, want)
		}
	}
}
