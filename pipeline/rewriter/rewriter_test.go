package rewriter_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/rewriter"
)

const contracts = `apiVersion: v3.1.0
kind: DataContract
schema:
  - name: Person
    properties:
      - {name: id, logicalType: integer, required: true}
      - {name: email, logicalType: string, required: true, customProperties: [{property: pii, value: email}, {property: mask, value: hash}]}
      - {name: phone, logicalType: integer, tags: [pii]}
      - &note {name: note, logicalType: string}
      - &price {name: price, logicalType: number, physicalType: "decimal(9,2)", required: true}
      - &tags {name: tags, logicalType: array, items: {logicalType: string}}
      - &seen {name: seen, logicalType: timestamp}
      - &day {name: day, logicalType: date, required: true}
      - &score {name: score, logicalType: number}
  - name: Masked
    properties:
      - {name: id, logicalType: integer, required: true}
      - {name: email, logicalType: string, required: true}
      - {name: phone, logicalType: string}
      - *note
      - *price
      - *tags
      - *seen
      - *day
      - *score
`

type person struct {
	id          int
	email       string
	phone, note any
}

var people = []person{
	{1, "ann@example.org", 4711, "two\nlines, \"quoted\""},
	{2, "Bob@Example.org", nil, ""},
	{3, "cy@example.org", 4712, nil},
	{4, "ann@example.org", nil, "ends with a quote\""},
	{5, "dee@example.org", 4713, " "},
}

// sinkPart runs a pipeline that writes rows to a file, and returns the sink's part exactly as a slice writes it.
func sinkPart(t *testing.T, file, contract string, rows []person) ([]byte, rewrite.Request) {
	t.Helper()
	var in bytes.Buffer
	for _, p := range rows {
		row := map[string]any{
			"id": p.id, "email": p.email, "phone": p.phone, "note": p.note, "price": 12.5, "tags": []string{"a,b", ""},
			"seen": "2024-05-01T10:00:00.25Z", "day": "2024-05-01", "score": 0.1,
		}
		if err := json.NewEncoder(&in).Encode(row); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"c.yaml": contracts, "in.jsonl": in.String()} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	dsl := fmt.Sprintf("@source(\"file://in.jsonl\", on_error=fail) @contract(\"c.yaml#%s\")\n\n@sink(\"file://%s\", name=out, on_error=fail, hive_partitioning=%t)\n", contract, file, strings.Contains(file, "="))
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	p := r.Plans[0]
	return write(t, p, filepath.Join(dir, "in.jsonl")), rewrite.NewRequest(p, p.Find("out"), "file://"+file)
}

func write(t *testing.T, p *plan.Plan, input string) []byte {
	t.Helper()
	env, err := engine.NewEnv(p, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	run, err := engine.New(engine.Job{
		Plan: p, Slice: p.Slices[0].Name, Program: stock.Program(), Env: env,
		Inputs: map[string]files.Source{"in": &files.FileSource{Path: input}}, Outputs: map[string]io.Writer{"out": &out},
	})
	if err == nil {
		_, err = run.Run(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func rewritten(req rewrite.Request, part []byte) ([]byte, rewrite.Result, error) {
	var out bytes.Buffer
	res, err := rewriter.Rewrite(req, io.NewSectionReader(bytes.NewReader(part), 0, int64(len(part))), &out)
	return out.Bytes(), res, err
}

// The copy is byte-identical to the file that the sink writes when it receives the filtered or masked rows directly.
func TestCopyEqualsWhatASinkWrites(t *testing.T) {
	var masked []person
	for _, p := range people {
		p.email = pii.Mask(pii.Hash, p.email, nil)
		if p.phone != nil {
			p.phone = pii.Redacted
		}
		masked = append(masked, p)
	}
	for _, file := range []string{"o.csv", "o.tsv", "o.csv.gz", "o.jsonl", "o.jsonl.zst", "o.json", "o.parquet", "o.avro", "o.arrow", "o.xlsx", "day={day}/o.parquet", "id={id}/o.csv", "{day}.csv", "{id}.parquet", "{day}.json.gz"} {
		t.Run(file, func(t *testing.T) {
			original, base := sinkPart(t, file, "Person", people)
			for name, c := range map[string]struct {
				change   func(*rewrite.Request)
				contract string
				want     []person
				dropped  int64
			}{
				"masks":      {func(r *rewrite.Request) { r.Mask = true }, "Masked", masked, 0},
				"first rows": {func(r *rewrite.Request) { r.Mask, r.MaxRows = true, 2 }, "Masked", masked[:2], 0},
				"subjects": {func(r *rewrite.Request) {
					r.Subjects = pii.NewSubjects(nil, "bob@example.org", "4712", "5", "12.50")
					r.Columns = []string{"id"}
				}, "Person", []person{people[0], people[3]}, 3},
				"everybody": {func(r *rewrite.Request) { r.Subjects, r.Columns = pii.NewSubjects(nil, "2024-05-01"), []string{"day"} }, "Person", nil, 5},
			} {
				req := base
				c.change(&req)
				got, res, err := rewritten(req, original)
				if want := (rewrite.Result{Kept: int64(len(c.want)), Dropped: c.dropped}); err != nil || !reflect.DeepEqual(res, want) {
					t.Fatalf("%s: Rewrite = %+v, %v; want %+v", name, res, err, want)
				}
				if want, _ := sinkPart(t, file, c.contract, c.want); !bytes.Equal(got, want) {
					t.Errorf("%s:\n got %q\nwant %q", name, got, want)
				}
			}
		})
	}
}

func TestNamesOfFilesAreMaskedAndForgotten(t *testing.T) {
	original, req := sinkPart(t, "by/{email}.csv", "Person", people)
	names := func(req rewrite.Request) (all []string) {
		got, _, err := rewritten(req, original)
		if err != nil {
			t.Fatal(err)
		}
		for archive := tar.NewReader(bytes.NewReader(got)); ; {
			h, err := archive.Next()
			if err != nil {
				return all
			}
			all = append(all, h.Name)
		}
	}
	req.Subjects = pii.NewSubjects(nil, "ann@example.org")
	if got := fmt.Sprint(names(req)); got != "[by/Bob@Example.org.csv by/cy@example.org.csv by/dee@example.org.csv]" {
		t.Errorf("file names = %s, want all except ann's", got)
	}
	req.Subjects, req.Mask = pii.Subjects{}, true
	if got := fmt.Sprint(names(req)); got != "[by/masked-1.csv by/masked-2.csv by/masked-3.csv by/masked-4.csv]" {
		t.Errorf("file names = %s, want masked-1 to masked-4", got)
	}
}

func TestFileInSeveralChunks(t *testing.T) {
	file, req := sinkPart(t, "o.parquet", "Person", people)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, chunk := range [][]byte{file[:7], file[7 : len(file)-3], file[len(file)-3:]} {
		if err := w.WriteHeader(&tar.Header{Name: "x.parquet", Size: int64(len(chunk))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(chunk); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	req.Sink.Files = []string{"day"}
	if got, res, err := rewritten(req, archive.Bytes()); err != nil || res.Kept != 5 || !bytes.Contains(got, file) {
		t.Errorf("Rewrite = %+v, %v; want 5 rows and the file reassembled", res, err)
	}
}

func TestDamagedPartIsNotCopied(t *testing.T) {
	for file, damage := range map[string]string{"o.csv": "9,ann@example.org\n", "o.jsonl": `{"mail":"ann@example.org"}` + "\n", "o.tsv": "\"ann@example.org\n"} {
		original, req := sinkPart(t, file, "Person", people)
		req.Mask = true
		got, _, err := rewritten(req, append(original, damage...))
		if err == nil || strings.Contains(err.Error()+string(got), "ann@") {
			t.Errorf("%s: error = %v, output = %q; want an error, and the email address in neither", file, err, got)
		}
	}
}

// A subject is found inside the text of a column that quotes rejected rows.
func TestSubjectInAQuotedRow(t *testing.T) {
	data, req := sinkPart(t, "out.csv", "Person", []person{{1, "a", nil, "x,ANN@example.org,7"}, {2, "b", nil, "y,joann@example.org,8"}})
	req.Subjects, req.Quotes = pii.NewSubjects(nil, "ann@example.org"), []string{"note"}
	var out bytes.Buffer
	res, err := rewriter.Rewrite(req, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), &out)
	if err != nil || !reflect.DeepEqual(res, rewrite.Result{Kept: 1, Dropped: 1, ByWords: 1}) || !bytes.Contains(out.Bytes(), []byte("joann")) {
		t.Errorf("Rewrite = %+v, %v; want only ann's row dropped. Output:\n%s", res, err, &out)
	}
}
