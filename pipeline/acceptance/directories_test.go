package acceptance

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/infer"
)

// copyPipeline returns a pipeline without a contract that copies a file. sourceArgs holds additional @source
// arguments.
func copyPipeline(file, sourceArgs string) string {
	return strings.NewReplacer("FILE", file, " KEYS", sourceArgs, ` @contract("contracts.TYPE")`, "").Replace(copyPipelineDSL)
}

// warnings returns the compiler's diagnostics for the last pipeline that ran in dir.
func warnings(t *testing.T, dir string) string {
	t.Helper()
	r, err := compile.Compile(t.Context(), filepath.Join(dir, "p.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	return r.Diags.Render()
}

// wantRows fails the test unless the run produced exactly these rows and no dead letters.
func (o outcome) wantRows(t *testing.T, rows ...string) {
	t.Helper()
	if o.err != nil || !slices.Equal(o.rows, rows) || strings.Join(o.deadLetters, "") != "" {
		t.Errorf("rows = %s, dead letters = %s, err = %v; want rows %s", o.rows, o.deadLetters, o.err, rows)
	}
}

// wantError fails the test unless the run ended with an error that contains want.
func (o outcome) wantError(t *testing.T, want string) {
	t.Helper()
	if o.err == nil || !strings.Contains(o.err.Error(), want) {
		t.Errorf("got %.300s, %v; want the error %q", fmt.Sprint(o.rows), o.err, want)
	}
}

func TestDirectoriesAndRecursiveWildcards(t *testing.T) {
	dir := t.TempDir()
	for name, id := range map[string]int{"tree/a.csv": 1, "tree/2024/b.csv": 2, "tree/2024/05/c.csv": 3, "other/d.csv": 4, "tree/_temporary/x.csv": 9, "tree/.git/x.csv": 9, "tree/2024/.b.csv.crc": 9} {
		write(t, dir, name, fmt.Sprintf("id\n%d\n", id))
	}
	write(t, dir, "tree/_SUCCESS", "")
	for link, to := range map[string]string{"tree/linked": "../other", "tree/2024/loop": ".."} {
		if err := os.Symlink(to, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, uri := range []string{"tree", "tree/", "tree/**", "tree/**/*.csv", "tree/**.csv", "tree/**/**/*.csv", "t*/**/?.csv"} {
		t.Run(uri, func(t *testing.T) {
			run(t, dir, copyPipeline(uri, "")).wantRows(t, `{"id":1}`, `{"id":2}`, `{"id":3}`, `{"id":4}`)
		})
	}
	run(t, dir, copyPipeline("**/05/*.csv", "")).wantRows(t, `{"id":3}`)

	for _, uri := range []string{"tree", "tree/**/*.csv"} {
		run(t, dir, strings.Replace(copyPipeline(uri, ""), "out.jsonl", "tree/new/out.csv", 1)).wantError(t, "would overwrite")
	}
	write(t, dir, "other/e.jsonl", `{"id":5}`)
	run(t, dir, copyPipeline("other", "")).wantError(t, "different formats, such as d.csv and e.jsonl")
	write(t, dir, "nothing/_SUCCESS", "")
	run(t, dir, copyPipeline("nothing", "")).wantError(t, "contains no files to read")
}

func TestPartitionDirectoriesBecomeColumns(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in/year=2024/id=9/a.csv", "id,n\n1,0\n")
	write(t, dir, "in/year=2025/id=9/a.csv", "id,n\n2,0\n")
	run(t, dir, copyPipeline("in/**/*.csv", "")).wantRows(t, `{"id":1,"n":0,"year":2024}`, `{"id":2,"n":0,"year":2025}`)
	run(t, dir, copyPipeline("in/year=2024", "")).wantRows(t, `{"id":1,"n":0}`)
	run(t, dir, copyPipeline("in", ", hive_partitioning=false")).wantRows(t, `{"id":1,"n":0}`, `{"id":2,"n":0}`)
	run(t, dir, copyPipeline("in/year=2024/", ", hive_partitioning=true")).wantRows(t, `{"id":9,"n":0,"year":2024}`)
}

// oneRow returns a Parquet file with one row. It has a column id and, unless node is nil, a column v.
func oneRow(t *testing.T, id int64, node parquet.Node, v any) string {
	t.Helper()
	group, row := parquet.Group{"id": parquet.Int(64)}, parquet.Row{parquet.ValueOf(id).Level(0, 0, 0)}
	if node != nil {
		defined := 1
		if v == nil {
			defined = 0
		}
		group["v"], row = parquet.Optional(node), append(row, parquet.ValueOf(v).Level(0, defined, 1))
	}
	var file bytes.Buffer
	w := parquet.NewWriter(&file, parquet.NewSchema("row", group))
	if _, err := w.WriteRows([]parquet.Row{row}); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return file.String()
}

func TestTypedSchemasAreMerged(t *testing.T) {
	double, long, text := parquet.Leaf(parquet.DoubleType), parquet.Int(64), parquet.String()
	for _, tc := range []struct {
		name         string
		first, next  parquet.Node
		a, b         any
		want1, want2 string // want1 is empty if the run must fail
	}{
		{"a column is added", nil, text, nil, "SPRING", "null", `"SPRING"`},
		{"a column is dropped", long, nil, int64(7), nil, "7", "null"},
		{"null, then a number", parquet.Leaf(parquet.NullType), double, nil, 9.5, "null", "9.5"},
		{"a number, then text", long, text, int64(1), "007", `"1"`, `"007"`},
		{"text, then a number", text, long, "007", int64(1), `"007"`, `"1"`},
		{"an integer, then a float", long, double, int64(1 << 53), 1.5, "9007199254740992", "1.5"},
		{"an integer that no float has", long, double, int64(1<<53 + 1), 1.5, "", "1.5"},
		{"decimals of two scales", parquet.Decimal(1, 12, parquet.Int64Type), parquet.Decimal(3, 12, parquet.Int64Type), int64(15), int64(2125), "1.500", "2.125"},
		{"an integer, then a decimal", long, parquet.Decimal(2, 12, parquet.Int64Type), int64(1<<63 - 1), int64(150), "9223372036854775807.00", "1.50"},
		{"integers with and without a sign", long, parquet.Uint(64), int64(-1), uint64(1<<64 - 1), "-1", "18446744073709551615"},
		{"a date, then a time", parquet.Date(), parquet.Timestamp(parquet.Millisecond), int32(1), int64(1000), `"1970-01-02T00:00:00Z"`, `"1970-01-01T00:00:01Z"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "in/1", oneRow(t, 1, tc.first, tc.a))
			write(t, dir, "in/2", oneRow(t, 2, tc.next, tc.b))
			got, second := run(t, dir, copyPipeline("in", "")), `{"id":2,"v":`+tc.want2+"}"
			if tc.want1 != "" {
				got.wantRows(t, `{"id":1,"v":`+tc.want1+"}", second)
			} else {
				got.wantError(t, `column "v" does not fit`)
			}
		})
	}
}

// When a connector's file is large, column inference sees only its start and its end.
func TestColumnsAreInferredFromTheFooter(t *testing.T) {
	dir, footerOnly := t.TempDir(), []byte(oneRow(t, 2, parquet.Int(64), int64(7)))
	footer := int(binary.LittleEndian.Uint32(footerOnly[len(footerOnly)-8:]))
	clear(footerOnly[4 : len(footerOnly)-8-footer])
	write(t, dir, "1", oneRow(t, 1, nil, nil))
	write(t, dir, "2", string(footerOnly))
	got, err := infer.Files([]string{filepath.Join(dir, "1"), filepath.Join(dir, "2")}, "parquet", plan.ReadOptions{}, 5)
	if err != nil || len(got.Fields) != 2 || len(got.Rows) != 1 {
		t.Errorf("infer.Files = %+v, %v; want 2 fields and 1 row", got, err)
	}
}

func TestTextSchemasAreMerged(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "csv/1.csv", "id,fax\n1,a\n")
	write(t, dir, "csv/2.csv", "id,n\n2,5\n")
	run(t, dir, copyPipeline("csv", "")).wantRows(t, `{"id":1,"fax":"a","n":null}`, `{"id":2,"fax":null,"n":5}`)
	write(t, dir, "json/1.jsonl", `{"id":1,"fax":"a","ids":[12345678901234567891,7]}`)
	write(t, dir, "json/2.jsonl", `{"id":"007","n":5,"ids":[0.5]}`)
	run(t, dir, copyPipeline("json", "")).wantRows(t, `{"id":"1","fax":"a","ids":[12345678901234567891,7],"n":null}`, `{"id":"007","fax":null,"ids":[0.5],"n":5}`)
}

// Inference samples only the first hundred text files, but it inspects every file that declares its types.
func TestColumnOfALateFile(t *testing.T) {
	for suffix, files := range map[string][2]string{
		"csv":     {"id\n1\n", "id,v\n2,x\n"},
		"jsonl":   {`{"id":1}`, `{"id":2,"v":"x"}`},
		"parquet": {oneRow(t, 1, nil, nil), oneRow(t, 2, parquet.String(), "x")},
	} {
		dir := t.TempDir()
		for i := range 102 {
			write(t, dir, fmt.Sprintf("in/%03d.%s", i, suffix), files[i/101])
		}
		got := run(t, dir, copyPipeline("in", ""))
		if suffix != "parquet" {
			got.wantError(t, `column "v", which the inferred schema lacks`)
		} else if got.err != nil || len(got.rows) != 102 || got.rows[101] != `{"id":2,"v":"x"}` {
			t.Errorf("got %s, %v; want 102 rows, and v in the last one", got.rows, got.err)
		}
	}
}

func TestTypeWithoutAValueIsAGuess(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.csv", "note,refund\n"+strings.Repeat(strings.Repeat("x", 1<<10)+",\n", 9<<10)+"x,9.5\n")
	write(t, dir, "p.dsl", copyPipeline("in.csv", ""))
	if diags := warnings(t, dir); !strings.Contains(diags, `column "refund" has no value in the first`) || strings.Contains(diags, `"note"`) {
		t.Errorf("unexpected diagnostics: %s", diags)
	}
}
