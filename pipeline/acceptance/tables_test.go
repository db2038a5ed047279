package acceptance

import (
	"archive/zip"
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// fileCase describes a file, the steps that a pipeline applies to it, and the expected result.
type fileCase struct {
	name, file, text, sourceArgs string
	steps                        []string
	want                         string // the expected rows, separated by spaces
	// message must appear in the warnings and notes, or in the error if want is empty. If message is empty, there
	// must be no warning.
	message string
}

func (c fileCase) check(t *testing.T) {
	t.Run(c.name, func(t *testing.T) {
		dir := t.TempDir()
		write(t, dir, c.file, c.text)
		got := run(t, dir, readPipeline(c.file, c.sourceArgs, c.steps...))
		if c.want == "" {
			got.wantError(t, c.message)
			return
		}
		if rows := strings.Join(got.rows, " "); got.err != nil || rows != c.want || strings.Join(got.deadLetters, "") != "" {
			t.Fatalf("got  %s\nwant %s\nrejected %s, %v", rows, c.want, got.deadLetters, got.err)
		}
		if warned := warnings(t, dir); c.message == "" && warned != "" || !strings.Contains(warned+got.notes, c.message) {
			t.Errorf("want a message that contains %q, got:\n%s%s", c.message, warned, got.notes)
		}
	})
}

func checkAll(t *testing.T, cases []fileCase) {
	t.Helper()
	for _, c := range cases {
		c.check(t)
	}
}

func steps(all ...string) []string { return all }

// archiveOf returns a ZIP archive. Its arguments alternate between file names and contents.
func archiveOf(t *testing.T, files ...string) string {
	t.Helper()
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for ; len(files) > 0; files = files[2:] {
		f, err := w.Create(files[0])
		if err == nil {
			_, err = io.WriteString(f, files[1])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestLocatingTheTableInText(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const days, want = "day,amount\n2024-05-01,9\n2024-05-02,1\n", `{"day":"2024-05-01","amount":9} {"day":"2024-05-02","amount":1}`
	const years = `{"shop":"a","2023 n":1,"2023 sum":2,"2024 n":3,"2024 sum":4}`
	checkAll(t, []fileCase{
		{"labels and a blank line", "in.csv", "Account:,A-17\nPeriod:,May\n\n" + days, "", nil, want, "header is on line 4"},
		{"labels alone", "in.csv", "Account:,A-17\nPeriod:,May\n" + days, "", nil, want, "header is on line 3"},
		{"a blank row of a spreadsheet", "in.csv", "Account;A-17\r\nOwner;Ada\r\n;\r\n" + strings.ReplaceAll(days, ",", ";"), "", nil, want, "header is on line 4"},
		{"labels above texts", "in.csv", "List:,Staff\n\nname,city\nAda,Oslo\nBo,Rome\n", "", nil, `{"name":"Ada","city":"Oslo"} {"name":"Bo","city":"Rome"}`, "line 3"},
		{"a blank line among records", "in.csv", "name,city\nAda,Oslo\n\nBo,Rome\nCy,Lima\n", "", steps(`"limit", n=1`), `{"name":"Ada","city":"Oslo"}`, ""},
		{"names that a pipeline relies on", "in.csv", "Account:,A17\nPeriod:,May\n\n" + days, "", steps(`"select", fields=[A17]`, `"limit", n=1`), `{"A17":"May"}`, ""},
		{"a header with one name", "in.csv", "id,,\n1,a,b\n2,c,d\n", "", nil, `{"id":1,"c2":"a","c3":"b"} {"id":2,"c2":"c","c3":"d"}`, ""},
		{"a header with its last name", "in.csv", ";;;day\na;b;1;2024-05-01\nc;d;2;2024-05-02\n", "", steps(`"select", fields=[day]`), `{"day":"2024-05-01"} {"day":"2024-05-02"}`, ""},
		{"records that get wider", "in.csv", "name,city\nAda,Oslo\nCy,Paris,FR\nDi,Rome,IT\nEd,Bern,CH\nFo,Linz,AT\n", "", nil, "", "header_row="},
		{"one column with separators", "in.csv", "tags\nred\nred;blue\ngreen;red\nblue;green\n", "", nil, "", "header_row="},
		{"a title above texts", "in.csv", "Staff,,\nname,city,team\nAda,Oslo,a\n", "", nil, "", "header_row="},
		{"a blank row in the footer", "in.csv", days + "Total,10\n,\nSource: us\n", ", skip_footer=2", nil, want, "the footer starts at row 4"},
		{"header_row", "in.csv", "a,b\n1,2\n" + days, ", header_row=3", nil, want, ""},
		{"header_row beyond the search", "in.csv", strings.Repeat("x,y\n", 30) + days, ", header_row=31", nil, want, ""},
		{"a header of numbers", "in.csv", "10,20\n1,2\n", ", header_row=1", nil, `{"10":1,"20":2}`, ""},
		{"a header of two lines", "in.csv", "shop,2023,,2024,\n,n,sum,n,sum\na,1,2,3,4\n", ", header_row=[1, 2]", nil, years, ""},
		{"a line of units", "in.csv", "day,amount\ndate,EUR\n2024-05-01,9\n2024-05-02,1\n", `, header_row=1, range="3:"`, nil, want, ""},
		{"range", "in.csv", "x\n" + days + "other,table\n1,2\n", `, range="2:4"`, nil, want, ""},
		{"range without a header", "in.csv", "x,y\n1,2\n", `, range="2:", header=false`, nil, `{"c1":1,"c2":2}`, ""},
		{"skip_footer", "in.csv", days + "\nTotal,10\nSource: us\n,\n\n", ", skip_footer=2", nil, want, ""},
		{"a footer of several lines", "in.csv", days + "\"Source: \"\"us\"\"\nMay export\nend\",\n\"\",\"\"\n", ", skip_footer=1", nil, want, ""},
		{"a quote that hides the footer", "in.csv", days + "\"a,1\nb,2\nend\n", ", skip_footer=1", nil, "", "never closed"},
		{"a stray quote above a quoted footer", "in.csv", days + "\"a,1\nb,2\n\"Total\",3\n", ", skip_footer=1", nil, "", "line 4 is never closed"},
		{"header_row within a field", "in.csv", "\"Sales\nfor May\"\n" + days, ", header_row=2", nil, "", "starts on line 1"},
		{"a stray quote above the header", "in.csv", "\"Sales\n" + days, ", header_row=2", nil, want, ""},
		{"skip_footer in fixed width", "in.txt", "day         amount\n2024-05-01       9\n2024-05-02       1\nend", ", skip_footer=1, format=fixed", nil, want, ""},
		{"header_row below the end", "in.csv", days, ", header_row=9", nil, "", "ends after line 3"},
		{"columns of a text", "in.csv", days, `, range="B1:C9"`, nil, "", "columns only for a workbook"},
		{"no header and a header", "in.csv", days, ", header=false, header_row=1", nil, "", "mutually exclusive"},
		{"another format", "in.jsonl", "{}\n", ", skip_footer=1", nil, "", "skip_footer= applies only to the formats"},
	})
}

func TestWidthsInBytes(t *testing.T) {
	const keys, want = ", widths=[8, 2], header=false", `{"c1":"Zürich","c2":12} {"c1":"Basel","c2":34}`
	checkAll(t, []fileCase{
		{"detected", "in.txt", "Zürich 12\nBasel   34\n", keys, nil, want, "the widths are counted in bytes"},
		{"characters", "in.txt", "Zürich  12\nBasel   34\n", keys, nil, want, ""},
		{"named", "in.txt", "Zürich 12\nBasel   3\n", keys + ", width_unit=bytes", nil, strings.Replace(want, "34", "3", 1), ""},
		{"in doubt", "in.txt", "Zürich 12\nBasel   3\n", keys, steps(`"select", fields=[c2]`), "", "only if they count bytes"},
		{"two bytes in another encoding", "in.txt", "\x93\x8c\x8b\x9e    12\nOsaka   34\n", keys + ", encoding=shift-jis", nil, `{"c1":"東京","c2":12} {"c1":"Osaka","c2":34}`, "bytes"},
	})
}

func TestSeveralMembersOfAnArchive(t *testing.T) {
	months := archiveOf(t, "2.csv", "b;a\n4;3\n", "export/1.csv", "a,b,c\n1,2,x\n", "0.csv", "", "readme.txt", "hello", "__MACOSX/._2.csv", "x")
	checkAll(t, []fileCase{
		{"files that differ", "in.zip", months, `, member="*.csv"`, nil, `{"b":4,"a":3,"c":null} {"b":2,"a":1,"c":"x"}`, "2.csv: "},
		{"a folder", "in.zip", months, `, member="export/*"`, nil, `{"a":1,"b":2,"c":"x"}`, ""},
		{"documents", "in.zip", archiveOf(t, "a.xml", "<r><p><t>a</t></p><p><t>b</t></p></r>", "b.xml", "<r><p><t>c</t><t>d</t></p></r>"), `, member="?.xml"`, nil, `{"t":["a"]} {"t":["b"]} {"t":["c","d"]}`, ""},
		{"no match", "in.zip", months, `, member="*.tsv"`, nil, "", `file "*.tsv" not found`},
		{"OpenDocument", "in.ods", archiveOf(t, "mimetype", "x", "content.xml", "x"), "", nil, "", "OpenDocument"},
	})
}

func TestNamesOfBlocksFromURIs(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in/out.csv", "a\n1\n")
	write(t, dir, "in/2024 May.csv", "a\n1\n")
	for _, file := range []string{"in/out.csv", "in/o*.csv", "in/2024 May.csv"} {
		run(t, dir, strings.Replace(readPipeline(file, ""), `, name="in"`, "", 1)).wantRows(t, `{"a":1}`)
	}
}
