package infer_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/infer"
)

// columns formats the columns of a table as name:type, followed by ? if the column is nullable.
func columns(t *infer.Table) string {
	var all []string
	for _, f := range t.Fields {
		s := f.Name + ":" + f.Type
		if f.Nullable {
			s += "?"
		}
		all = append(all, s)
	}
	return strings.Join(all, " ")
}

func TestHeaderAndSeparator(t *testing.T) {
	for _, tc := range []struct{ name, text, want string }{
		{"semicolons in values", "id,tags\n1,a;b;c\n2,d;e;f\n", "id:int64 tags:string"},
		{"commas in values", "id;address\n1;Main St 1, Rome, Italy\n2;Way 2, Oslo, Norway\n", "id:int64 address:string"},
		{"one column of decimal commas", "price\n1,50\n2,25\n", "price:float64"},
		{"one column of sentences", "note\nhello, world\nyes\nwell, well, well\n", "note:string"},
		{"one column, and a comma in its name", "x, y\n1\n2\n3\n", "x, y:int64"},
		{"one column, with a separator in a late row", "x\nred\nblue\nred\nblue\na;b\nred\n", "x:string"},
		{"one column of addresses", "address\nMain St 5, Rome\nOslo\nVia Po 3, Turin\n", "address:string"},
		{"one column of names", "name\nSmith, Ada\nJones, Bo\n", "name:string"},
		{"one column with all separators", "note\na,b\nc;d\ne|f\ng\th\nx\n", "note:string"},
		{"comment with a comma", "# units: m,s\nid,name\n1,a\n2,b\n", "id:int64 name:string"},
		{"comment marker before the header", "#id,name\n1,a\n2,b\n", "#id:int64 name:string"},
		{"comment marker before the header, and text in the first row", "#item,price\nPen,free\nCar,5\nHat,6\n", "#item:string price:string"},
		{"concatenated files", "id,name\n1,a\nid,name\n2,b\n\ufeffid,name\n3,c\n", "id:int64 name:string"},
		{"title above a header of text columns", "Staff\nname,city\nAda,Rome\nBo,Oslo\nend of list\n", "name:string city:string"},
		{"separator after each value", "name\nAda,\nBo,\n", "name:string"},
		{"a longer record", "id,name\n1,Ada,x\n2,Bo\n", "id:int64 name:string"},
		{"separators at the end of rows", "id,name\n1,Ada,\n2,Bo,\n", "id:int64 name:string"},
		{"separator after the only column", "name;\nAda;\nBo;\n", "name:string"},
		{"a column without a name", "id,,city\n1,x,Rome\n2,y,Oslo\n", "id:int64 c2:string city:string"},
		{"dates as names", "city,2024-01-01,2024-02-01\nRome,1,2\nOslo,3,4\n", "city:string 2024-01-01:int64 2024-02-01:int64"},
		{"a number as a name", "city,paid,100\nRome,true,1\nOslo,false,2\n", "city:string paid:bool 100:int64"},
		{"names that differ in letter case", "ID,id\n1,a\n2,b\n", "ID:int64 id:string"},
		{"a title with separators", "Sales,2024,\n,,\nid,city,sum\n1,Rome,5\n", "id:int64 city:string sum:int64"},
		{"no header, and a missing value first", "NA,5\n3,6\n4,7\n", "c1:int64? c2:int64"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := infer.Read(strings.NewReader(tc.text), "csv", plan.ReadOptions{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if s := columns(got); s != tc.want {
				t.Errorf("got %s, want %s", s, tc.want)
			}
		})
	}
}

func TestLeadingSpacesInValues(t *testing.T) {
	for text, want := range map[string]string{"a;\"b;c\"\n1; x\n": " x", "a; b\n1; x\n": "x", "a; \"b\"; c\n1; x;y\n": "x"} {
		got, err := infer.Read(strings.NewReader(text), "csv", plan.ReadOptions{}, 1)
		if err != nil {
			t.Fatal(err)
		}
		if s := *got.Rows[0][1]; s != want {
			t.Errorf("%q: got %q, want %q", text, s, want)
		}
	}
}

func TestNumberStyles(t *testing.T) {
	for _, tc := range []struct {
		name, text, want, decimal, thousands string
	}{
		{"postcode next to decimal commas", "zip;sum\n01067;1.234,56\n80331;2,5\n", "zip:string sum:float64", ",", "."},
		{"French", "sum\n1\u202f234,56\n12,50\n", "sum:float64", ",", " "},
		{"Swiss", "sum\n1'234.50\n12.50\n", "sum:float64", "", "'"},
		{"American", "sum;n\n1,234.50;2,748,109\n99.00;1,000\n", "sum:float64 n:int64", "", ","},
		{"decimal point in another column disambiguates the comma", "a;b\n1.5;1,234,567\n2.25;12\n", "a:float64 b:int64", "", ","},
		{"phone numbers", "name;phone\nAda;555 123 456\nBo;555 123 457\n", "name:string phone:string", "", ""},
		{"phone numbers next to decimal commas", "sum;phone\n1,5;555 123 456\n2,5;555 123 457\n", "sum:float64 phone:string", ",", "."},
		{"float with 17 digits", "x\n0.30000000000000004\n2.5\n", "x:float64", "", ""},
		{"more digits than a float has", "x\n3.14159265358979323846\n2.5\n", "x:string", "", ""},
		{"a fraction that looks like thousands", "a;b\n0.123;1,5\n1.234;2,5\n", "a:float64 b:string", "", ""},
		{"ambiguous point in a semicolon-separated file", "day;n\n13.02.2024;1.000\n14.02.2024;500\n", "day:time n:string", "", ""},
		{"another column disambiguates the point", "a;b\n1.234;1.5\n5.678;2.5\n", "a:float64 b:float64", "", ""},
		{"no zero before the point", "x\n.5\n-.25\n1.5\n", "x:float64", "", ""},
		{"no zero before the comma", "x;y\n,5;a\n1,25;b\n", "x:float64 y:string", ",", "."},
		{"a typographic minus", "x\n\u22121.5\n2\n", "x:float64", "", ""},
		{"spreadsheet errors", "x\n1.5\n#DIV/0!\n", "x:float64?", "", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := infer.Read(strings.NewReader(tc.text), "csv", plan.ReadOptions{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if s := columns(got); s != tc.want || got.ReadOptions.Decimal != tc.decimal || got.ReadOptions.Thousands != tc.thousands {
				t.Errorf("got %s with decimal %q and thousands %q, want %s, %q, %q", s, got.ReadOptions.Decimal, got.ReadOptions.Thousands, tc.want, tc.decimal, tc.thousands)
			}
		})
	}
}

// A CSV file that Runink wrote contains lists and objects as JSON.
func TestJSONInCells(t *testing.T) {
	const text = `a,b,c,d
"[1,2]","[""x""]","{""k"":1}",[1]
[],"[""y""]",,[see below]
`
	got, err := infer.Read(strings.NewReader(text), "csv", plan.ReadOptions{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if s, want := columns(got), "a:[]int64 b:[]string c:json? d:string"; s != want {
		t.Errorf("got %s, want %s", s, want)
	}
}

// Many programs quote all fields, including empty ones.
func TestEmptyFields(t *testing.T) {
	const text = `"id","sum","day","paid","tags","name","none"
"1","","","","","",""
"2","2,5","2024-01-02","true","[1]","Ada",""
3,   ,2024-01-03,false,,"",""
`
	got, err := infer.Read(strings.NewReader(text), "csv", plan.ReadOptions{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if s, want := columns(got), "id:int64 sum:float64? day:time? paid:bool? tags:[]int64? name:string none:string?"; s != want {
		t.Errorf("got %s, want %s", s, want)
	}
}

// The source's number format resolves values that are ambiguous in the file.
func TestSpecifiedNumberStyle(t *testing.T) {
	const text = "a;b\n1,234;555 123\n"
	for _, tc := range []struct {
		opts plan.ReadOptions
		want string
	}{
		{plan.ReadOptions{Decimal: ","}, "a:float64 b:string"},
		{plan.ReadOptions{Thousands: ","}, "a:int64 b:string"},
		{plan.ReadOptions{Decimal: ",", Thousands: " "}, "a:float64 b:int64"},
		{plan.ReadOptions{Decimal: "."}, "a:string b:string"},
	} {
		got, err := infer.Read(strings.NewReader(text), "csv", tc.opts, 0)
		if err != nil {
			t.Fatal(err)
		}
		if s := columns(got); s != tc.want {
			t.Errorf("with decimal %q and thousands %q: got %s, want %s", tc.opts.Decimal, tc.opts.Thousands, s, tc.want)
		}
	}
}

func TestNoteMessages(t *testing.T) {
	for _, tc := range []struct{ name, text, want string }{
		{"one word among numbers", "x\n1.5\nabout 2\n3\n", `column "x" is text because "about 2" is not a number; if it means a missing value, add null="about 2" to @source`},
		{"plus sign", "x\n1\n +7 \n3\n", `column "x" is text because +7 may be a number or a phone number; declare the type in a contract`},
		{"invalid date", "x\n2024-02-29\n2023-02-29\n2024-01-01\n", `column "x" is text because "2023-02-29" is not a date; if it means a missing value, add null="2023-02-29" to @source`},
		{"a currency", "x\n$1.50\n$2.00\n", `column "x" is text because its numbers contain the symbol '$'; remove it with the replace function`},
		{"a bad row", "a,b\n1,x\n2\n", "a run would reject 1 of the rows; first error: the record has 1 fields, but the header has 2"},
		{"an unusual separator", "id~name\n1~Ada\n2~Bo\n", `column "id~name" may be several columns; if '~' separates them, set delimiter="~" on @source`},
		{"spaces between columns", "id name\n1 Ada\n2 Bo\n", `column "id name" may be several columns; if ' ' separates them, set delimiter="space" on @source`},
		{"trailing minus", "x\n5.5-\n(3)\n4\n7-\n8-\n", `column "x" is text because 8- may be a negative number or a code; declare the type in a contract`},
		{"no-break spaces in numbers", "x\n5\u00a0391\u00a0369\n1\u00a0000\n", `column "x" is text because 5` + "\u00a0391\u00a0369" + ` may be a number or a code; if it is a number, set thousands=" " on @source`},
		{"spaces in numbers next to a decimal comma", "x;y\n5 391 369;0,5\n1 000;1,25\n", `column "x" is text because 5 391 369 may be a number or a code; if it is a number, set decimal=",", thousands=" " on @source`},
		{"Swiss apostrophes", "x\n1\u2019234.50\n2.25\n", "column \"x\" is text because 1\u2019234.50 may be a number or a code; if it is a number, set thousands=\"'\" on @source"},
		{"trailing decimal point", "x\n1.5\n5.\n", `column "x" is text because 5. may be a number or a list item label; declare the type in a contract`},
		{"repeated header", "a,b\n1,x\na,b\n", "a run would reject 1 of the rows; first error: the record repeats the header; the file may be a concatenation of several files"},
		{"duplicate column", "a,b,b\n1,x,y\n", `column 3 has no name of its own, so it is named "b_2"`},
		{"aligned header with misaligned values", "a  b\nxxxxxx\n", `column "a  b" may be several fixed-width columns; set format=fixed or widths= on @source`},
		{"no name", ",a\n0,x\n1,y\n", `column 1 has no name of its own, so it is named "c1"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := infer.Read(strings.NewReader(tc.text), "csv", plan.ReadOptions{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Contains(format.NoteTexts(got.Notes), tc.want) {
				t.Errorf("notes = %+v, want %q", got.Notes, tc.want)
			}
		})
	}
	// Words, postcodes and codes are text without a note.
	for _, text := range []string{"a,b,c\nx,01234,A1\ny,80331,7\n", "full name\nAda Lovelace\nBo Smith\n", "time\n08:15\n09:30\n"} {
		got, err := infer.Read(strings.NewReader(text), "csv", plan.ReadOptions{}, 0)
		if err != nil || len(got.Notes) > 0 {
			t.Errorf("%q: notes = %+v, %v; want none", text, got.Notes, err)
		}
	}
}

func TestWindowsEncodings(t *testing.T) {
	text := "name,city\nZoë,Genève\nBo,Oslo\n"
	western, err := charmap.Windows1252.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	got, err := infer.Read(strings.NewReader(western), "csv", plan.ReadOptions{}, 1)
	if err != nil {
		t.Fatal(err)
	}
	if got.ReadOptions.Encoding != "windows-1252" || !got.EncodingGuessed || *got.Rows[0][1] != "Genève" {
		t.Errorf("table = %+v, want the guessed encoding windows-1252 and the value Genève", got)
	}
	cyrillic, err := charmap.Windows1251.NewEncoder().String("имя,город\nАнна,Москва\n")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := infer.Read(strings.NewReader(cyrillic), "csv", plan.ReadOptions{}, 1); err == nil || !strings.Contains(err.Error(), "not UTF-8") {
		t.Errorf("Cyrillic text: error = %v, want \"not UTF-8\"", err)
	}
	if got, err := infer.Read(strings.NewReader(cyrillic), "csv", plan.ReadOptions{Encoding: "windows-1251"}, 1); err != nil || columns(got) != "имя:string город:string" {
		t.Errorf("Read with windows-1251 = %v, %v; want the columns имя and город", got, err)
	}
	if _, err := infer.Read(strings.NewReader("id,\xe8\xec\xff\n1,x\n"), "csv", plan.ReadOptions{Encoding: "shift-jis"}, 1); err == nil || !strings.Contains(err.Error(), "bytes that are invalid in shift-jis") {
		t.Errorf("wrong encoding: error = %v, want \"bytes that are invalid in shift-jis\"", err)
	}
	// One corrupt row does not change the detected encoding.
	if got, err := infer.Read(strings.NewReader(text+"Zo\xeb,x\n"), "csv", plan.ReadOptions{}, 1); err != nil || got.ReadOptions.Encoding != "" {
		t.Errorf("Read with one corrupt row = %+v, %v; want no encoding", got, err)
	}
}

func TestJSONVariants(t *testing.T) {
	for _, tc := range []struct {
		name, text, want string
		rows             int
	}{
		{"Python NaN", `{"v":NaN}` + "\n" + `{"v":2.5}` + "\n", "v:float64?", 2},
		{"booleans among other types", `{"v":"a"}` + "\n" + `{"v":true}` + "\n" + `{"v":1}` + "\n", "v:json", 3},
		{"null markers", `{"v":"n/a","t":"-"}` + "\n" + `{"v":1,"t":"x"}` + "\n", "v:int64? t:string", 2},
		{"null marker as a real string", `{"v":"null","n":"NA"}` + "\n" + `{"v":"null","n":1}` + "\n", "v:string n:int64?", 2},
		{"numbers among strings", `{"v":"a"}` + "\n" + `{"v":1}` + "\n", "v:string", 2},
		{"an empty object before others", "{}\n{\n  \"id\": 1\n}\n", "id:int64?", 2},
		{"objects without newlines", `{"id":1}{"id":2} {"id":3}`, "id:int64", 3},
		{"lines of an array", "{\"id\":1},\n{\"id\":2}\n", "id:int64", 2},
		{"a record separator", "\x1e{\"id\":1}\n\x1e{\"id\":2}\n", "id:int64", 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := infer.Read(strings.NewReader(tc.text), "jsonl", plan.ReadOptions{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if s := columns(got); s != tc.want || got.Sampled != tc.rows {
				t.Errorf("got %s in %d rows, want %s in %d", s, got.Sampled, tc.want, tc.rows)
			}
		})
	}
}

func TestSeveralFiles(t *testing.T) {
	for _, tc := range []struct {
		name, want, decimal, thousands string
		files                          []string
	}{
		{"decimal points and commas", "id:int64 v:string", "", "", []string{"id,v\n1,1.234\n2,5.5\n", "id;v\n3;1.234\n4;5,5\n"}},
		{"decimal commas and points", "id:int64 v:string", ",", ".", []string{"id;v\n3;1.234\n4;5,5\n", "id,v\n1,1.500\n2,5.5\n"}},
		{"integers first", "id:int64 v:float64", ",", ".", []string{"id;v\n1;2\n", "id;v\n3;1.234\n4;5,5\n"}},
		{"no value first", "id:float64 v:string", "", "", []string{"id,v\n1.5,\n", "id;v\n3;5,5\n"}},
		{"thousands later", "v:float64", "", ",", []string{"v\n1.5\n", "v\n\"1,234.5\"\n"}},
		{"a column later", "v:int64 w:string", "", "", []string{"v\n1\n", "v,w\n2,x\n", "w,v\ny,3\n"}},
		{"decimal commas in a column that comes later", "v:int64 w:float64", ",", ".", []string{"v\n1\n", "v;w\n2;1,5\n"}},
		{"a long integer and a fraction", "v:string", "", "", []string{"v\n9007199254740993\n", "v\n1.5\n"}},
		{"a fraction and a long integer", "v:string", "", "", []string{"v\n1.5\n", "v\n9007199254740993\n"}},
		{"a file that shares no column", "v:int64", "", "", []string{"v\n1\n", "title\ntext\n"}},
		{"a postcode later", "zip:string", "", "", []string{"zip\n12345\n", "zip\n01234\n"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			var names []string
			for i, text := range tc.files {
				names = append(names, filepath.Join(dir, string(rune('a'+i))+".csv"))
				if err := os.WriteFile(names[i], []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			got, err := infer.Files(names, "csv", plan.ReadOptions{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if s := strings.ReplaceAll(columns(got), "?", ""); s != tc.want || got.ReadOptions.Decimal != tc.decimal || got.ReadOptions.Thousands != tc.thousands {
				t.Errorf("got %s with decimal %q and thousands %q, want %s, %q, %q", s, got.ReadOptions.Decimal, got.ReadOptions.Thousands, tc.want, tc.decimal, tc.thousands)
			}
			if rows := strings.Count(strings.Join(tc.files, ""), "\n") - len(tc.files); got.Sampled != rows || !got.SampledAll {
				t.Errorf("got %d rows (all sampled: %t), want %d", got.Sampled, got.SampledAll, rows)
			}
		})
	}
}

// A header is recognised even if no record has the same number of fields.
func TestFieldCountDiffersFromHeader(t *testing.T) {
	for _, text := range []string{"id,v,note\n1,2\n2,3\n", "id,name,city\nAda,Rome\nBo,Oslo\nCy,Bonn\n", "id,v\n1,2,3\n2,3,4\n", "id,name\n1,Ada,x\n2,Bo,y\n"} {
		if got, err := infer.Read(strings.NewReader(text), "csv", plan.ReadOptions{}, 0); err == nil || !strings.Contains(err.Error(), "rows are invalid; first error: the record has") {
			t.Errorf("Read(%q) = %v, %v; want a field count error", text, got, err)
		}
	}
}

// A header may start with the magic of a binary format.
func TestHeaderLikeAnotherFormat(t *testing.T) {
	for _, name := range []string{"PAR1", "ARROW1"} {
		table, err := infer.Read(strings.NewReader(name+",PAR2\n4,3\n"), "csv", plan.ReadOptions{}, 0)
		if err != nil || table.Format != "csv" || table.Fields[0].Name != name {
			t.Errorf("Read = %+v, %v; want CSV with the first column %s", table, err, name)
		}
	}
}

func TestOtherFormats(t *testing.T) {
	for _, text := range []string{"{\"id\":1}\n{\"id\":2}\n", "[\n  {\"id\": 1}\n]\n", "{\n  \"id\": 1\n}\n"} {
		if _, err := infer.Read(strings.NewReader(text), "csv", plan.ReadOptions{}, 0); err == nil || !strings.Contains(err.Error(), "JSON, not CSV") {
			t.Errorf("%q as CSV: error = %v, want \"JSON, not CSV\"", text, err)
		}
	}
	got, err := infer.Read(strings.NewReader("[id],[full name]\n1,Ada\n"), "csv", plan.ReadOptions{}, 0)
	if err != nil || columns(got) != "[id]:int64 [full name]:string" {
		t.Errorf("names in brackets: Read = %v, %v; want the columns [id] and [full name]", got, err)
	}
}

// If NA is a real value (Namibia) in one file of a source, it is a real value in all of them.
func TestNullMarkersAcrossFiles(t *testing.T) {
	for _, tc := range []struct {
		name, a, b, want       string
		sourceNulls, wantNulls []string
	}{
		{"later file has only the marker", "id,c\n1,NA\n2,DE\n", "id,c\n3,NA\n", "id:int64 c:string?", nil, []string{"NA"}},
		{"first file has only the marker", "id,c\n3,NA\n", "id,c\n1,NA\n2,DE\n", "id:int64 c:string?", nil, []string{"NA"}},
		{"missing numbers in one file, a text in the other", "v,c\nNA,DE\n5,FR\n", "v,c\n6,NA\n7,IT\n", "v:int64? c:string", nil, []string{"NA"}},
		{"missing numbers in both", "v,c\nNA,DE\n5,FR\n", "v,c\n6,IT\n-,FR\n", "v:int64? c:string", nil, []string{"-", "NA"}},
		{"marker specified by the source", "v,c\nNA,DE\n5,FR\n", "v,c\n6,NA\n7,IT\n", "v:int64? c:string?", []string{"NA"}, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			a, b := filepath.Join(dir, "a.csv"), filepath.Join(dir, "b.csv")
			if err := errors.Join(os.WriteFile(a, []byte(tc.a), 0o644), os.WriteFile(b, []byte(tc.b), 0o644)); err != nil {
				t.Fatal(err)
			}
			got, err := infer.Files([]string{a, b}, "csv", plan.ReadOptions{Null: tc.sourceNulls}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if s := columns(got); s != tc.want || !slices.Equal(got.ReadOptions.InferredNullMarkers, tc.wantNulls) {
				t.Errorf("got %s with null markers %q, want %s, %q", s, got.ReadOptions.InferredNullMarkers, tc.want, tc.wantNulls)
			}
		})
	}
}

func TestStringAmongJSONNumbers(t *testing.T) {
	got, err := infer.Read(strings.NewReader(`{"a":1}`+"\n"+`{"a":"total"}`), "", plan.ReadOptions{}, 0)
	if want := `column "a" is text because it contains "total" among its numbers; use a cast step to convert it to numbers`; err != nil || !slices.Equal(format.NoteTexts(got.Notes), []string{want}) {
		t.Errorf("Read = %+v, %v; want only the note %q", got, err, want)
	}
}

func TestNumbersAmongXMLWords(t *testing.T) {
	for values, isFallback := range map[string]bool{"abc b -1.5": false, "1 2 total": true, "N/A N/A N/A 1 total": true, "9. .5 x 10.5": true} {
		document := "<rows><r><a>" + strings.ReplaceAll(values, " ", "</a></r><r><a>") + "</a></r></rows>"
		got, err := infer.Read(strings.NewReader(document), "", plan.ReadOptions{Element: "r"}, 0)
		if err != nil || slices.Contains(got.FallbackColumns(), "a") != isFallback {
			t.Errorf("%s: Read = %+v, %v; want a failed inference: %t", values, got, err, isFallback)
		}
	}
}

func TestNotesAreTyped(t *testing.T) {
	for text, want := range map[string]format.Note{
		"a;b\nx;y\n":          {},
		"a~b\n1~2\n":          {Warning: true},
		"a\n1\n2\n3\ntotal\n": {Warning: true, Topic: format.ReadAsText, Column: "a"},
	} {
		got, err := infer.Read(strings.NewReader(text), "csv", plan.ReadOptions{}, 0)
		if err != nil || len(got.Notes) != 1 {
			t.Fatalf("Read(%q) = %+v, %v; want one note", text, got, err)
		}
		want.Text = got.Notes[0].Text
		if got.Notes[0] != want {
			t.Errorf("%q: got %+v, want %+v", text, got.Notes[0], want)
		}
	}
}
