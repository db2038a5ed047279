package acceptance

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

func sampleOf(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("../format/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func zipped(t *testing.T, name, text string) string {
	t.Helper()
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	f, err := w.Create(name)
	if err == nil {
		_, err = io.WriteString(f, text)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// These files require the full engine, and a node that supports version 3 plans.
func TestCompressedAndConvertedFiles(t *testing.T) {
	const ada, document = `{"id":1,"name":"Ada"}`, `<all><p id="1"><name>Ada</name></p></all>`
	for _, tc := range []struct{ file, keys, text, first string }{
		{"in.csv.bz2", "", sampleOf(t, "unpack/testdata/rows.csv.bz2"), `{"id":0,"name":"name 0"}`},
		{"xz.csv", "", sampleOf(t, "unpack/testdata/rows.csv.xz"), `{"id":0,"name":"name 0"}`},
		{"in.zip", "", zipped(t, "a.jsonl", ada), ada},
		{"xml.zip", `, member="a.xml"`, zipped(t, "a.xml", document), ada},
		{"in.xml.gz", "", gzipped(t, document), ada},
		{"in.txt", "", "id  name\n 1  Ada\n", ada},
		{"in.dat", ", widths=[2, 4]", "idname\n 1Ada\n", ada},
		{"workbook", `, sheet="Orders", format=xlsx`, sampleOf(t, "xlsx/testdata/orders.xlsx"), `{"id":1,"zip":"10115","day":"2024-05-01","amount":12.5}`},
		{"workbook.csv", "", sampleOf(t, "xlsx/testdata/orders.xlsx"), `{"id":1,"zip":"10115","day":"2024-05-01","amount":12.5}`},
	} {
		t.Run(tc.file, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, tc.file, tc.text)
			if got := run(t, dir, copyPipeline(tc.file, tc.keys)); got.err != nil || got.rows[0] != tc.first || got.deadLetters[0] != "" {
				t.Fatalf("rows = %s, dead letters = %s, err = %v; want first row %s and no dead letters", got.rows, got.deadLetters, got.err, tc.first)
			}
			r, err := compile.Compile(t.Context(), filepath.Join(dir, "p.dsl"))
			if err != nil {
				t.Fatal(err)
			}
			if p := r.Plans[0]; !p.Find("in").HasExtendedFormat() {
				t.Errorf("source options = %+v; want an extended format", p.Find("in").FileOptions())
			}
		})
	}
}

func TestConvertedWithAContract(t *testing.T) {
	dir := contractsModule(t)
	write(t, dir, "towns.dat", "01LimaPeru\n02Lima Peru\n")
	got := run(t, dir, strings.NewReplacer("FILE", "towns.dat", "KEYS", ", widths=[2, 4, 4], header=false", "TYPE", "Town").Replace(copyPipelineDSL))
	if got.err != nil || len(got.rows) != 1 || got.rows[0] != `{"id":1,"name":"Lima","country":"Peru"}` || !strings.Contains(got.deadLetters[0], "does not match the fixed-width columns") {
		t.Errorf("rows = %s, dead letters = %s, err = %v; want row 1 and a fixed-width error for row 2", got.rows, got.deadLetters, got.err)
	}
}

// The first XML document determines which element is treated as a row in every document.
func TestDocumentsOfOneSource(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in/1.xml", `<all><p id="1"/><p id="2"/></all>`)
	write(t, dir, "in/2.xml", `<all><p id="3"><tel n="1"/><tel n="2"/></p></all>`)
	write(t, dir, "in/3.xml", `<all/>`)
	run(t, dir, copyPipeline("in", "")).wantRows(t, `{"id":1,"tel":null}`, `{"id":2,"tel":null}`, `{"id":3,"tel":[{"n":1},{"n":2}]}`)
}

func TestOptionsOfOtherFormatsAreRejected(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.csv", "a\n1\n")
	run(t, dir, copyPipeline("in.csv", `, sheet="May"`)).wantError(t, "sheet= applies only to format xlsx")
	run(t, dir, copyPipeline("in.csv", ", widths=[2, 0]")).wantError(t, "width of each column in characters")
	run(t, dir, strings.Replace(copyPipeline("in.csv", ""), `out.jsonl"`, `out.xml", format=xml`, 1)).wantError(t, "format xml is supported only for sources")
}

func TestSmallEngineLinksNoExtras(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "../../cmd/runink-engine").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"archive/zip", "compress/bzip2", "encoding/xml", "github.com/ulikunitz/xz"} {
		if strings.Contains(string(out), "\n"+name+"\n") {
			t.Errorf("runink-engine links %s", name)
		}
	}
}

// If a file is truncated after some valid rows, the run fails with an error that contains the file name. The
// previous run's outputs are kept.
func TestTruncatedFilePublishesNothing(t *testing.T) {
	for suffix, content := range map[string]string{
		"csv.gz":  gzipped(t, "id\n"+strings.Repeat("1\n22\n", 1000)),
		"csv.bz2": sampleOf(t, "unpack/testdata/rows.csv.bz2"),
		"csv.xz":  sampleOf(t, "unpack/testdata/rows.csv.xz"),
		"csv.zip": zipped(t, "a.csv", "id\n1\n"),
		"xlsx":    sampleOf(t, "xlsx/testdata/orders.xlsx"),
		"xml":     `<all><p id="1"/><p id="2"/><p id="3"/></all>`,
		"json":    `[{"id":1},{"id":2},{"id":3}]`,
	} {
		t.Run(suffix, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "in/1."+suffix, content)
			write(t, dir, "p.dsl", copyPipeline("in", ""))
			r, err := compile.Compile(t.Context(), filepath.Join(dir, "p.dsl"))
			if err != nil || r.Diags.HasErrors() {
				t.Fatal(err, r.Diags.Render())
			}
			for _, size := range []int{len(content) / 2, len(content) - 1} {
				write(t, dir, "in/2."+suffix, content[:size])
				write(t, dir, "out.jsonl", "as before")
				_, err = local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), local.Options{})
				if err == nil || !strings.Contains(err.Error(), "2."+suffix) || errs.HintOf(err) == "" {
					t.Errorf("truncated at byte %d: error = %v, want the file name and a hint", size, err)
				}
				if entries, err := os.ReadDir(dir); len(entries) != 3 || lines(t, dir, "out.jsonl")[0] != "as before" {
					t.Errorf("truncated at byte %d: directory = %v, %v; want 3 entries and out.jsonl unchanged", size, entries, err)
				}
			}
		})
	}
}
