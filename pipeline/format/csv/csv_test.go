package csv_test

import (
	"bytes"
	stdcsv "encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/sdk"
)

type rec struct{ A, B string }

const header = "first,second\n"

// table opens a file that has the header above and two text columns.
func table(t interface{ Fatal(...any) }) *csv.Table {
	cols := []format.Column{{Name: "first", Text: true}, {Name: "second", Text: true}}
	f, err := csv.Open(&format.Source{Columns: cols}, format.Head{Data: []byte(header), Complete: true})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func decode(t interface{ Fatal(...any) }, data []byte) *sdk.Batch[rec] {
	b := &sdk.Batch[rec]{}
	b.Raw = data
	sc := csv.NewScanner(table(t))
	sc.Reset(data, 0, &b.Slab)
	for sc.Next() {
		row := b.Append(sc.Origin())
		if v, ok := sc.Field(0); ok {
			sc.String(v, &row.A)
		}
		if v, ok := sc.Field(1); ok {
			sc.String(v, &row.B)
		}
		csv.Finish(sc, b)
	}
	return b
}

// check compares the scanner with encoding/csv, if encoding/csv accepts the entire input. Unlike encoding/csv, the
// scanner skips rows without values and allows empty fields after the last column.
func check(t interface {
	Fatal(...any)
	Fatalf(string, ...any)
}, data []byte,
) {
	b := decode(t, data)
	for _, r := range b.Rejects {
		if o := b.Original(r.Origin); o == nil {
			t.Fatalf("a rejected row has no original record: %q", data)
		}
	}
	if lines := bytes.Count(data, []byte("\n")) + 1; len(b.Rows)+len(b.Rejects) > lines {
		t.Fatalf("got %d rows and %d rejects from only %d lines: %q", len(b.Rows), len(b.Rejects), lines, data)
	}
	if bytes.IndexByte(data, 0x1a) >= 0 {
		return // may be the DOS end-of-file marker
	}
	r := stdcsv.NewReader(bytes.NewReader(data))
	r.FieldsPerRecord = -1
	var rows []rec
	rejected := 0
	for {
		f, err := r.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return // the scanner reads stray quotes as text
		}
		repeatsHeader := len(f) == 2 && strings.TrimPrefix(f[0], "\ufeff")+","+strings.TrimSpace(f[1])+"\n" == header
		for len(f) > 2 && f[len(f)-1] == "" {
			f = f[:len(f)-1]
		}
		switch {
		case len(f) < 2 && strings.TrimSpace(strings.Join(f, "")) == "": // a blank line
		case len(f) != 2 && strings.Join(f, "") != "", !utf8.ValidString(strings.Join(f, ",")), repeatsHeader:
			rejected++
		case strings.Join(f, "") != "":
			rows = append(rows, rec{f[0], f[1]})
		}
	}
	// Two quoted empty strings are a row, but encoding/csv cannot distinguish them from empty fields.
	got := slices.DeleteFunc(slices.Clone(b.Rows), func(r rec) bool { return r == rec{} })
	if !slices.Equal(got, rows) || len(b.Rejects) < rejected {
		t.Fatalf("rows = %q, rejects = %d; want %q and at least %d, as in encoding/csv; input %q", got, len(b.Rejects), rows, rejected, data)
	}
}

var seeds = []string{
	"first,second ", "first,second,", "\ufefffirst,second",
	"x,y\n", "\xdb,\xbc", "x,y", "\"x\",\"y\"\r\n", "\"x\ny\",\"z\"\"q\"\n", "\n\n x , y \n", "x\n", "x,y,z\n", "x\"y,z\n", "\"x\"y,z\n", "\"x,y\n",
	"x,y\nfirst,second\nz,\n", ",\n", "\"\",\"\"\n", "\r\n", "x,\"y\r\nz\"\n", "x,y\r", "\"a\"\"\",b\n\"c\",d", "x,\xff\n", "\"\n\"\n,\n", " \n,\"0\"", ", \n",
}

func TestSeeds(t *testing.T) {
	for _, s := range seeds {
		check(t, []byte(s))
	}
}

func FuzzDecode(f *testing.F) {
	for _, s := range seeds {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if bytes.Contains(data, []byte("\r")) && !crOnlyInCRLF(data) {
			t.Skip("the scanner reads a bare carriage return as text, but encoding/csv reads it as a line ending at the end of the input")
		}
		check(t, data)
	})
}

func crOnlyInCRLF(data []byte) bool {
	return !bytes.Contains(bytes.ReplaceAll(data, []byte("\r\n"), nil), []byte("\r"))
}

// A DOS end-of-file marker on its own line is not a record.
func TestEOFMarkerIsNotARecord(t *testing.T) {
	if b := decode(t, []byte("1,2\r\n3,\x1a\r\n\x1a")); len(b.Rows) != 2 || len(b.Rejects) != 0 || b.Rows[1].B != "\x1a" {
		t.Errorf("got rows %q and %d rejects, want 2 rows and no rejects", b.Rows, len(b.Rejects))
	}
}

func TestNextSplitsBetweenRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fields := rapid.SliceOfN(rapid.StringMatching(`[ab,"\n ]{0,6}`), 2, 40).Draw(t, "fields")
		var data []byte
		for i := 0; i+1 < len(fields); i += 2 {
			data = csv.AppendString(data, fields[i], ',')
			data = append(data, ',')
			data = append(csv.AppendString(data, fields[i+1], ','), '\n')
		}
		whole := slices.Clone(decode(t, data).Rows)
		var parts []rec
		for rest := data; len(rest) > 0; {
			end := table(t).Text().Next(rest, rapid.IntRange(0, 12).Draw(t, "least"), false)
			if end < 0 {
				end = len(rest)
			}
			parts = append(parts, decode(t, rest[:end]).Rows...)
			rest = rest[end:]
		}
		if !slices.Equal(whole, parts) || len(whole) != len(fields)/2 {
			t.Fatalf("got %d rows from the entire input and %d from chunks, want %d: %q", len(whole), len(parts), len(fields)/2, data)
		}
	})
}

// A string that AppendString wrote reads back unchanged.
func TestAppendRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.StringMatching(`[a-z,"\n é]{0,8}`).Draw(t, "s")
		b := decode(t, append(csv.AppendString([]byte("x,"), s, ','), '\n'))
		if len(b.Rows) != 1 || b.Rows[0].B != s {
			t.Fatalf("rows after round trip = %q, want one row with %q", b.Rows, s)
		}
	})
}

// Chunking does not change the result for malformed CSV either. Wherever the input is split, only the line with the
// stray quote is rejected.
func TestNextSplitsMalformedInputConsistently(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		data := []byte(rapid.StringMatching(`[ab,"\n ]{0,60}`).Draw(t, "data"))
		whole := decode(t, data)
		var rows []rec
		rejects := 0
		for rest := data; len(rest) > 0; {
			end := table(t).Text().Next(rest, rapid.IntRange(0, 20).Draw(t, "least"), true)
			b := decode(t, rest[:end])
			rows, rejects, rest = append(rows, b.Rows...), rejects+len(b.Rejects), rest[end:]
		}
		if !slices.Equal(whole.Rows, rows) || len(whole.Rejects) != rejects {
			t.Fatalf("%q: the entire input gives %q and %d rejects, but chunks give %q and %d", data, whole.Rows, len(whole.Rejects), rows, rejects)
		}
	})
}

func TestNullIsJSONButNotAList(t *testing.T) {
	for _, test := range []struct{ text, elem, want string }{{"null", "", "null"}, {" null\n", "", "null"}, {"nulls", "", ""}, {"null", "int64", ""}} {
		s, got := csv.NewScanner(table(t)), ""
		s.Reset([]byte("x\n"), 0, &sdk.Slab{})
		s.Next()
		if ok := csv.Nested(s, []byte(test.text), &got, test.elem); got != test.want || ok != (got != "") {
			t.Errorf("%+v: got %q and %v", test, got, ok)
		}
	}
}
