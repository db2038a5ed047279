package parquet_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	library "github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/format/parquet"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// testColumn is a generated column. A cell is nil for null, a string, the bits of a number, or the seconds of a
// timestamp.
type testColumn struct {
	name, typ string // typ starts with * if the column is nullable
	cell      func(row int) any
}

func fieldsOf(table []testColumn) (fields []plan.Field) {
	for _, c := range table {
		typ, nullable := strings.CutPrefix(c.typ, "*")
		fields = append(fields, plan.Field{Name: c.name, Type: typ, Nullable: nullable})
	}
	return fields
}

// frameBody returns rows in the layout of package frame. Null positions contain filler, which must not appear in the
// file.
func frameBody(table []testColumn, from, to int, filler string) (out []byte) {
	for i, f := range fieldsOf(table) {
		var nulls, fixed, extra []byte
		width := columns.FormOf(f.Type).Width()
		for row := from; row < to; row++ {
			cell := table[i].cell(row)
			if f.Nullable {
				nulls = frame.AppendBool(nulls, cell == nil)
			}
			if width == 0 {
				text, ok := cell.(string)
				if !ok {
					text = filler
				}
				fixed, extra = frame.AppendU32(fixed, uint32(len(text))), append(extra, text...)
				continue
			}
			n, ok := cell.(int)
			if !ok {
				n = len(filler)
			}
			fixed = frame.AppendU64(fixed, uint64(n))[:len(fixed)+width]
			if f.Type == "time" {
				extra = frame.AppendU32(extra, 0)
			}
		}
		out = slices.Concat(out, nulls, fixed, extra)
	}
	return out
}

// write writes a file, passing step rows to each Write call.
func write(t testing.TB, table []testColumn, rows, step int, filler string) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := parquet.Format{}.Create(&file, fieldsOf(table))
	for from := 0; from < rows && err == nil; from += step {
		to := min(rows, from+step)
		err = w.Write(frameBody(table, from, to, filler), to-from)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func openWithLibrary(t *testing.T, file []byte) *library.File {
	t.Helper()
	f, err := library.OpenFile(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func pseudoRandom(row int) int { return int(rand.NewPCG(uint64(row), 1).Uint64()) }

func double(f float64) int { return int(math.Float64bits(f)) }

// withNulls replaces both isolated rows and long runs of rows with nulls.
func withNulls(cell func(int) any) func(int) any {
	return func(row int) any {
		if row%7 == 3 || row%5000 > 4900 {
			return nil
		}
		return cell(row)
	}
}

var mixed = []testColumn{
	{"id", "int64", func(row int) any { return row }},
	{"few", "*int16", withNulls(func(row int) any { return row/100%300 - 150 })},
	{"tiny", "int8", func(row int) any { return int(int8(pseudoRandom(row))) }},
	{"wide", "*uint32", func(row int) any { return int(uint32(pseudoRandom(row))) }},
	{"same", "uint64", func(int) any { return -1 }},
	{"none", "*int32", func(int) any { return nil }},
	{"ratio", "*float64", withNulls(func(row int) any { return double(float64(row) / 8) })},
	{"late", "*bool", withNulls(func(row int) any { return pseudoRandom(row) & 1 })},
	{"city", "*string", withNulls(func(row int) any { return []string{"Köln", "", "Łódź"}[uint(pseudoRandom(row))%3] })},
	{"note", "*string", withNulls(func(row int) any { return fmt.Sprint("note ", row) })},
}

// The library's reader, which shares no code with the writer, reads every value in the right row.
func TestWrittenValues(t *testing.T) {
	for _, rows := range []int{0, 1, 2, 9, 5001, 130_000} {
		f := openWithLibrary(t, write(t, mixed, rows, 1000, "filling"))
		if f.NumRows() != int64(rows) {
			t.Fatalf("NumRows = %d, want %d", f.NumRows(), rows)
		}
		for i, c := range mixed {
			values := valuesOf(t, f, i)
			if len(values) != rows {
				t.Fatalf("column %s: values = %d, want %d", c.name, len(values), rows)
			}
			for row, v := range values {
				if got, want := cellOf(v, c.typ), c.cell(row); got != want {
					t.Fatalf("column %s, row %d of %d = %v, want %v", c.name, row, rows, got, want)
				}
			}
		}
	}
}

func valuesOf(t *testing.T, f *library.File, column int) (all []library.Value) {
	t.Helper()
	batch := make([]library.Value, 1000)
	for _, g := range f.RowGroups() {
		r := library.NewColumnChunkValueReader(g.ColumnChunks()[column])
		var err error
		for err == nil {
			var n int
			n, err = r.ReadValues(batch)
			for _, v := range batch[:n] {
				all = append(all, v.Clone())
			}
		}
		if !errors.Is(err, io.EOF) || r.Close() != nil {
			t.Fatal(err)
		}
	}
	return all
}

func cellOf(v library.Value, typ string) any {
	switch {
	case v.IsNull():
		return nil
	case v.Kind() == library.ByteArray:
		return string(v.ByteArray())
	case v.Kind() == library.Int32 && strings.Contains(typ, "uint"):
		return int(v.Uint32())
	case v.Kind() == library.Int32:
		return int(v.Int32())
	}
	return int(v.Uint64())
}

func TestDictionaryOnlyWhereValuesRepeat(t *testing.T) {
	var coded []string
	for i, c := range openWithLibrary(t, write(t, mixed, 20_000, 1000, "")).Metadata().RowGroups[0].Columns {
		if slices.Contains(c.MetaData.Encoding, pqformat.RLEDictionary) {
			coded = append(coded, mixed[i].name)
		}
	}
	if got := strings.Join(coded, " "); got != "few tiny same city" {
		t.Errorf("dictionary-encoded columns = %s, want few tiny same city", got)
	}
}

// Long strings make a row group reach its size limit in the middle of a Write call.
func TestOutputIndependentOfBatching(t *testing.T) {
	long := strings.Repeat("long ", 1000)
	table := append(slices.Clone(mixed), testColumn{"long", "*string", withNulls(func(row int) any { return long[:uint(pseudoRandom(row))%5000] })})
	const rows = 10_000
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	first := write(t, table, rows, rows, "filling")
	if n := len(openWithLibrary(t, first).RowGroups()); n != 3 {
		t.Errorf("row groups = %d, want 3", n)
	}
	for cores, step := range map[int]int{2: 3, 3: 777, 8: 4096} {
		runtime.GOMAXPROCS(cores)
		if !bytes.Equal(write(t, table, rows, step, "filling"), first) {
			t.Errorf("the file differs with %d CPUs and %d rows per call", cores, step)
		}
	}
}

// Borrowed rows give the same file as copied ones, even if their memory is overwritten as soon as it is released.
func TestBorrowedRows(t *testing.T) {
	long := strings.Repeat("long ", 1000)
	table := append(slices.Clone(mixed), testColumn{"long", "string", func(row int) any { return long[:uint(pseudoRandom(row))%5000] }})
	const rows, step = 10_000, 500
	want := write(t, table, rows, rows, "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, cores := range []int{1, 8} {
		runtime.GOMAXPROCS(cores)
		var file bytes.Buffer
		w, err := parquet.Format{}.Create(&file, fieldsOf(table))
		borrower, released := w.(format.Borrower), 0
		for from := 0; from < rows; from += step {
			body := frameBody(table, from, from+step, "")
			err = errors.Join(err, borrower.Borrow(body, step))
			borrower.AfterUse(func() {
				clear(body)
				released++
			})
		}
		if err := errors.Join(err, w.Close()); err != nil || !bytes.Equal(file.Bytes(), want) || released != rows/step {
			t.Errorf("with %d CPUs: got %d bytes and %d releases, error %v; want the %d bytes of copied rows", cores, file.Len(), released, err, len(want))
		}
	}
}

func TestMalformedRows(t *testing.T) {
	body := frameBody(mixed, 0, 5, "")
	for name, body := range map[string][]byte{"short": body[:len(body)-1], "long": append(slices.Clone(body), 0)} {
		w, err := parquet.Format{}.Create(io.Discard, fieldsOf(mixed))
		if err := errors.Join(err, w.Write(body, 5), w.Close()); !errors.Is(err, frame.ErrMalformed) {
			t.Errorf("%s: error = %v, want ErrMalformed", name, err)
		}
	}
}

func TestStatistics(t *testing.T) {
	number := func(n, width int) string { return string(binary.LittleEndian.AppendUint64(nil, uint64(n))[:width]) }
	const absent = "no bound"
	a, z, minusZero := strings.Repeat("a", 63), strings.Repeat("z", 60), double(math.Copysign(0, -1))
	for _, tt := range []struct {
		name, typ        string
		cells            []any
		wantMin, wantMax string
		nulls            int64
	}{
		{"signed", "*int8", []any{3, nil, -2, nil}, number(-2, 4), number(3, 4), 2},
		{"unsigned", "uint64", []any{-1, 5}, number(5, 8), number(-1, 8), 0},
		{"unsigned of 32 bits", "uint32", []any{1 << 31, 5}, number(5, 4), number(1<<31, 4), 0},
		{"in a dictionary", "decimal(2)", []any{7, 7, -7, -7, 7}, number(-7, 8), number(7, 8), 0},
		{"only nulls", "*int64", []any{nil, nil}, absent, absent, 2},
		{"bool", "bool", []any{1, 0}, "\x00", "\x01", 0},
		{"time", "time", []any{2, -1}, number(-1e6, 8), number(2e6, 8), 0},
		{"floats", "float64", []any{double(-1), double(-2.5), double(math.Inf(1))}, number(double(-2.5), 8), number(double(math.Inf(1)), 8), 0},
		{"float32", "float32", []any{0x3f800000, 0xc0000000}, number(0xc0000000, 4), number(0x3f800000, 4), 0},
		{"zero", "float64", []any{0}, number(minusZero, 8), number(0, 8), 0},
		{"zero with a sign", "float64", []any{minusZero}, number(minusZero, 8), number(0, 8), 0},
		{"NaN", "float64", []any{double(1), double(math.NaN())}, absent, absent, 0},
		{"strings", "string", []any{"b", "", "ä"}, "", "ä", 0},
		{"long strings", "string", []any{a + "ää", z + "\U0010ffff!"}, a, z[1:] + "{", 0},
		{"upper bound cannot be truncated", "string", []any{strings.Repeat("\U0010ffff", 17)}, strings.Repeat("\U0010ffff", 16), strings.Repeat("\U0010ffff", 17), 0},
		{"lists", "*[]int64", []any{"[4,-1]", "[]", nil}, number(-1, 8), number(4, 8), 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := write(t, []testColumn{{"x", tt.typ, func(row int) any { return tt.cells[row] }}}, len(tt.cells), 2, "~filling")
			s := openWithLibrary(t, file).Metadata().RowGroups[0].Columns[0].MetaData.Statistics
			bound := func(b []byte) string {
				if b == nil {
					return absent
				}
				return string(b)
			}
			if bound(s.MinValue) != tt.wantMin || bound(s.MaxValue) != tt.wantMax || s.NullCount != tt.nulls {
				t.Errorf("min, max, nulls = %q, %q, %d; want %q, %q, %d", bound(s.MinValue), bound(s.MaxValue), s.NullCount, tt.wantMin, tt.wantMax, tt.nulls)
			}
		})
	}
}

// Lists that span many pages keep their elements. A field that a Go step leaves unset is written as an empty list,
// or as null for JSON.
func TestWrittenLists(t *testing.T) {
	list := func(element func(row int) string) func(int) any {
		return func(row int) any {
			return "[" + strings.TrimSuffix(strings.Repeat(element(row)+",", row%90), ",") + "]"
		}
	}
	table := []testColumn{
		{"numbers", "*[]int64", withNulls(list(func(row int) string { return fmt.Sprint(-row) }))},
		{"texts", "[]string", list(func(row int) string { return []string{`""`, `"a,\"]\\"`, `"ä"`}[row%3] })},
		{"floats", "[]float64", func(row int) any { return fmt.Sprintf("[%d.5]", row) }},
		{"truths", "[]bool", func(row int) any { return []string{"", "[true,false]"}[row%2] }},
		{"any", "*json", withNulls(func(row int) any { return []string{"", `{"a":1}`}[row%2] })},
	}
	const rows = 3000
	for row, cells := range inspect(t, write(t, table, rows, 500, "filling"), rows).Rows {
		for i, c := range table {
			want := c.cell(row)
			if want == "" {
				want = map[string]string{"truths": "[]", "any": "null"}[c.name]
			}
			if got := cells[i]; (got == nil) != (want == nil) || got != nil && *got != want {
				t.Fatalf("column %s, row %d = %s, want %v", c.name, row, text(got), want)
			}
		}
	}
}

// The footer encodes the number of row groups differently once there are 15 or more.
func TestFlushEndsARowGroup(t *testing.T) {
	for _, groups := range []int{14, 15, 200} {
		var file bytes.Buffer
		w, err := parquet.Format{}.Create(&file, fieldsOf(mixed))
		for row := range groups {
			err = errors.Join(err, w.Write(frameBody(mixed, row, row+1, ""), 1), w.Flush(), w.Flush())
		}
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		f := openWithLibrary(t, file.Bytes())
		if ids := valuesOf(t, f, 0); len(f.RowGroups()) != groups || len(ids) != groups || ids[groups-1].Int64() != int64(groups-1) {
			t.Errorf("row groups = %d, rows = %d; want %d of each", len(f.RowGroups()), len(ids), groups)
		}
	}
}

type fullDisk struct{ writes int }

func (d *fullDisk) Write([]byte) (int, error) {
	d.writes++
	return 0, errs.E(errs.Exhausted, "write", "the disk is full")
}

func TestWriteErrorIsSticky(t *testing.T) {
	disk := &fullDisk{}
	w, err := parquet.Format{}.Create(disk, fieldsOf(mixed))
	if err := errors.Join(err, w.Write(frameBody(mixed, 0, 5, ""), 5)); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{w.Flush(), w.Write(frameBody(mixed, 0, 5, ""), 5), w.Close()} {
		if !errors.Is(err, errs.Exhausted) || disk.writes != 1 {
			t.Errorf("error = %v, writes = %d; want Exhausted, 1", err, disk.writes)
		}
	}
}

// groupByTable has the shape of db-benchmark's group-by table, plus a key column with almost no repeats.
var groupByTable = []testColumn{
	{"id1", "string", func(row int) any { return fmt.Sprintf("id%03d", uint(pseudoRandom(row))%100) }},
	{"id3", "string", func(row int) any { return fmt.Sprintf("id%010d", uint(pseudoRandom(row)>>8)%50_000) }},
	{"key", "string", func(row int) any { return fmt.Sprint("id", uint(pseudoRandom(row)>>16)%5_000_000) }},
	{"id4", "int64", func(row int) any { return int(uint(pseudoRandom(row)>>24) % 100) }},
	{"id6", "int64", func(row int) any { return int(uint(pseudoRandom(row)>>32) % 50_000) }},
	{"v1", "int64", func(row int) any { return int(uint(pseudoRandom(-row)) % 5) }},
	{"v3", "float64", func(row int) any { return double(float64(uint(pseudoRandom(-row)>>8)%1e8) / 1e6) }},
}

// Under the memory limit of a small slice, the writer holds only one row group, regardless of the number of CPUs.
func TestWriterMemoryInSmallSlice(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(54 << 20))
	live := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	rows := frameBody(groupByTable, 0, 20_000, "")
	baseline, peak := live(), 0
	w, err := parquet.Format{}.Create(io.Discard, fieldsOf(groupByTable))
	for range 25 {
		err = errors.Join(err, w.Write(rows, 20_000))
		peak = max(peak, live()-baseline)
	}
	if err := errors.Join(err, w.Close()); err != nil || peak > 20<<20 {
		t.Errorf("peak heap growth = %d MiB, error %v; want at most 20 MiB", peak>>20, err)
	}
}

func BenchmarkWrite(b *testing.B) {
	const rows, step = 1 << 20, 2048
	var bodies [][]byte
	for from := 0; from < rows; from += step {
		bodies = append(bodies, frameBody(groupByTable, from, from+step, ""))
	}
	for b.Loop() {
		w, err := parquet.Format{}.Create(io.Discard, fieldsOf(groupByTable))
		for _, columns := range bodies {
			err = errors.Join(err, w.Write(columns, step))
		}
		if err := errors.Join(err, w.Close()); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*rows), "ns/row")
}

func TestCheckRowsReportsFirstInvalidField(t *testing.T) {
	table := []testColumn{
		{"name", "string", func(int) any { return "a" }},
		{"at", "time", func(row int) any { return []int{0, math.MaxInt64, 0, 0}[row] }},
		{"list", "*[]int64", func(row int) any { return []any{"[1]", "[", `["a"]`, nil}[row] }},
		{"n", "int8", func(int) any { return 1 }},
	}
	bad, err := parquet.Format{}.CheckRows(frameBody(table, 0, 4, "no list"), 4, fieldsOf(table))
	if err != nil || len(bad) != 4 {
		t.Fatalf("CheckRows = %v, %v; want 4 entries", bad, err)
	}
	for row, want := range []string{"", "at", "list", ""} {
		got := ""
		if e, ok := errors.AsType[*sdk.RowError](bad[row]); ok {
			got = e.Field
		}
		if got != want {
			t.Errorf("row %d: rejected field = %q, want %q", row, got, want)
		}
	}
}
