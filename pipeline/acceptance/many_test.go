package acceptance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/local"
)

const manyFilesDSL = `Feature: Sales

  Scenario: Of every month

    @source("file://sales/*.csv*", name="sales")
    Given the sales

    @sink("SINK", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="bad")
`

// runManyFiles compiles and runs the pipeline in a directory that contains the given files.
func runManyFiles(t *testing.T, files map[string]string, sink string) (out, bad string, notes []string, err error) {
	t.Helper()
	dir := t.TempDir()
	files["p.dsl"] = strings.Replace(manyFilesDSL, "SINK", sink, 1)
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	r, err := compile.Compile(t.Context(), filepath.Join(dir, "p.dsl"))
	if err != nil {
		return "", "", nil, err
	}
	if r.Diags.HasErrors() {
		return "", "", nil, errs.E(errs.Invalid, "check", "%s", r.Diags.Render())
	}
	p := r.Plans[0]
	_, err = local.Run(t.Context(), p, dir, nil, engine.Program{}, local.Options{
		Workers: 3, Note: func(file, what string) { notes = append(notes, file+": "+what) },
	})
	if err != nil {
		return "", "", notes, err
	}
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	return read("out.jsonl"), read("rejected.jsonl"), notes, nil
}

// Each file is read independently, so the files may differ in every property that is detected automatically.
func TestManyFiles(t *testing.T) {
	out, bad, notes, err := runManyFiles(t, map[string]string{
		"sales/2.csv":    "price;id\n2.5;3\nx;4;5\n",
		"sales/1.csv":    "id,price\n1,0.5\n2,1.5\n",
		"sales/3.csv.gz": gzipped(t, "id,price\n5,1\n"),
		"sales/4.csv":    "id,price\n",
		"sales/5.json":   "no CSV",
	}, "file://out.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	if want := `{"id":1,"price":0.5}` + "\n" + `{"id":2,"price":1.5}` + "\n" + `{"id":3,"price":2.5}` + "\n" + `{"id":5,"price":1}` + "\n"; out != want {
		t.Errorf("got %s want %s", out, want)
	}
	if !strings.Contains(bad, `"file":"2.csv","offset":15,`) || strings.Count(bad, "\n") != 1 {
		t.Errorf("dead letters = %s, want one at offset 15 of 2.csv", bad)
	}
	if all := strings.Join(notes, "\n"); !strings.Contains(all, "2.csv: ") || !strings.Contains(all, "3.csv.gz: ") {
		t.Errorf("notes = %s, want notes about 2.csv and 3.csv.gz", all)
	}
}

func TestManyFilesRejected(t *testing.T) {
	for _, tc := range []struct {
		name, sink, want string
		files            map[string]string
	}{
		{"one has other columns", "file://out.jsonl", "2.csv", map[string]string{"sales/1.csv": "id,price\n1,2\n", "sales/2.csv": "no,prize\n1,2\n"}},
		{"the sink would be read next time", "file://sales/out.csv", "would overwrite", map[string]string{"sales/1.csv": "id,price\n1,2\n"}},
		{"files by a column that is not there", "file://out/{land}.csv", "no such column", map[string]string{"sales/1.csv": "id,price\n1,2.5\n"}},
		{"files by a float", "file://out/{price}.csv", "cannot be used in file names", map[string]string{"sales/1.csv": "id,price\n1,2.5\n"}},
		{"files that would be read next time", "file://sales/{id}.csv", "would overwrite", map[string]string{"sales/1.csv": "id,price\n1,2.5\n"}},
		{"no file", "file://out.jsonl", "there is no file", map[string]string{"sales/x": ""}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, _, _, err := runManyFiles(t, tc.files, tc.sink)
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want %s", err, tc.want)
			}
			if errs.KindOf(err) != errs.Invalid {
				t.Errorf("error kind = %v, want Invalid", errs.KindOf(err))
			}
		})
	}
}

// A file name derived from a row's values can collide with another sink's file. The run must then write neither
// output.
func TestFilesNamedLikeAnotherOutput(t *testing.T) {
	const dsl = `
    @source("file://in.csv", name="in")
    Given rows

    @sink("file://to/{country}.jsonl", name="parted")
    Then they are stored by country

    @sink("file://to/NO.jsonl", name="all")
    And all of them in one file

    @dlq("file://bad.jsonl")
`
	dir := t.TempDir()
	write(t, dir, "in.csv", "country,n\nNO,1\nSE,2\n")
	write(t, dir, "to/NO.jsonl", "before\n")
	got := run(t, dir, dsl)
	if errs.KindOf(got.err) != errs.Invalid || !strings.Contains(got.err.Error(), "sink parted (p.dsl:5:5) and sink all both write "+filepath.Join(dir, "to/NO.jsonl")) {
		t.Errorf("error = %v, want Invalid because both sinks write NO.jsonl", got.err)
	}
	if entries, err := os.ReadDir(filepath.Join(dir, "to")); err != nil || len(entries) != 1 || lines(t, dir, "to/NO.jsonl")[0] != "before" {
		t.Errorf("directory = %v, %v; want only the unchanged NO.jsonl", entries, err)
	}
	write(t, dir, "in.csv", "country,n\nDK,1\nSE,2\n")
	if got := run(t, dir, dsl); got.err != nil || len(lines(t, dir, "to/NO.jsonl")) != 2 {
		t.Errorf("run without the colliding value: error = %v, want success and 2 rows in NO.jsonl", got.err)
	}
}
