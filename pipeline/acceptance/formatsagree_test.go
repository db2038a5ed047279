package acceptance

import (
	"strings"
	"testing"
)

func TestFormatsAgreeOnUntidyNumbers(t *testing.T) {
	sheet := func(rows string) string { return workbook(t, rows, "", "") }
	const want = `{"s":"a","n":1} {"s":" ","n":null} {"s":"c","n":2}`
	checkAll(t, []fileCase{
		{"a space in CSV", "in.csv", "s,n\na,1\n\" \", \nc,2\n", "", nil, want, ""},
		{"a space in a sheet", "in.xlsx", sheet("s|n\na|1\n | \nc|2"), "", nil, want, ""},
		{"a no-break space in a sheet", "in.xlsx", sheet("s|n\na|1\n |\u00a0\nc|2"), "", nil, want, ""},
		{"a space among dates", "in.xlsx", sheet("s|d\na|45413@yyyy-mm-dd\nb| "), "", nil, `{"s":"a","d":"2024-05-01"} {"s":"b","d":null}`, ""},
		{"blanks in JSON", "in.jsonl", `{"s":"","n":""}` + "\n" + `{"s":"b","n":1}` + "\n" + `{"s":" ","n":" "}`, "", steps(`"derive", n="n * 2"`), `{"s":"","n":null} {"s":"b","n":2} {"s":" ","n":null}`, ""},
		{"a space that a step tests", "in.xlsx", sheet("s|n\na|1\nb| "), "", steps(`"filter", where="trim(n) != ''"`), `{"s":"a","n":"1"}`, "is text"},
		{"a header that a step removes", "in.xlsx", sheet("i|n\n1|2\ni|n"), "", steps(`"filter", where="n != 'n'"`), `{"i":1,"n":"2"}`, "is text"},
		{"text and numbers", "in.xlsx", sheet("i|n\n1|2\ni|n"), "", steps(`"derive", i="trim(i)"`, `"derive", n="n * 2"`), `{"i":"1","n":4}`, "is text"},
		{"blanks in several files", "in.zip", archiveOf(t, "a.jsonl", `{"n":""}`, "b.jsonl", `{"n":1}`, "c.jsonl", `{"n":" "}`+"\n"+`{"n":0.5}`), `, member="*.jsonl"`, steps(`"aggregate", key=[], n="sum(n)"`), `{"n":1.5}`, ""},
		{"spellings in XML", "in.xml", `<r><p s=".5" n=".5"/><p s="x" n="−2"/></r>`, "", steps(`"derive", n="n * 3"`), `{"s":".5","n":1.5} {"s":"x","n":-6}`, ""},
		{"a repeated header", "in.xlsx", sheet("s|n\na|1\n\ns|n\nc|2"), "", nil, `{"s":"a","n":1} {"s":"c","n":2}`, "row 4 repeats the header"},
		{"a value like the only name", "in.xlsx", sheet("s\na\ns"), "", nil, `{"s":"a"} {"s":"s"}`, ""},
		{"a shifted value", "in.txt", "s         n\na         1\nb    2\n", "", nil, "", "line 3 does not fit"},
	})
}

func TestArchivesOfWindows(t *testing.T) {
	const want = `{"s":"a","n":1}`
	book := workbook(t, "s|n\na|1", "", "")
	checkAll(t, []fileCase{
		{"parts with backslashes", "in.xlsx", strings.ReplaceAll(book, "xl/", `xl\`), "", nil, want, ""},
		{"a workbook and its lock", "in.zip", archiveOf(t, `d\`, "", `d\B.XLSX`, book, `d\~$B.XLSX`, "x", `d\Thumbs.db`, "x"), "", nil, want, ""},
		{"one of two workbooks", "in.zip", archiveOf(t, "a.xlsx", "x", "b.xlsx", book), `, member="b.xlsx"`, nil, want, ""},
		{"all workbooks", "in.zip", archiveOf(t, "a.xlsx", book, "b.xlsx", book), `, member="*.xlsx"`, nil, want + " " + want, ""},
		{"a pattern across a backslash", "in.zip", archiveOf(t, `may\a.csv`, "s,n\na,1\n", "b.csv", "x"), `, member="may*.csv"`, nil, want, ""},
		{"a DOS name", "in.zip", archiveOf(t, "d\\M\x84rz.csv", "s,n\na,1\n", "b.csv", "x"), `, member="d/März.csv"`, nil, want, ""},
	})
}

func TestTextOfXMLRowsHasOneColumn(t *testing.T) {
	const plain, marked = "<r><w>a</w><w>b</w></r>", `<r><w n="1">c</w><w>d</w></r>`
	checkAll(t, []fileCase{
		{"one document", "in.xml", marked, "", nil, `{"n":1,"text":"c"} {"n":null,"text":"d"}`, ""},
		{"two columns by option", "in.xml", marked, `, types=["w=string"]`, nil, `{"n":1,"text":"c","w":null} {"n":null,"text":null,"w":"d"}`, ""},
		{"two columns that a step joins", "in.xml", marked, "", steps(`"derive", c="text ?? w"`, `"select", fields=[c]`), `{"c":"c"} {"c":"d"}`, ""},
		{"two documents", "in.zip", archiveOf(t, "a.xml", plain, "b.xml", marked), `, member="*.xml"`, steps(`"select", fields=[text]`), `{"text":"a"} {"text":"b"} {"text":"c"} {"text":"d"}`, ""},
		{"prefixes in options", "in.xml", `<s:r xmlns:s="u"><s:p><s:t>a</s:t></s:p></s:r>`, `, element="s:p", lists=["s:t"]`, nil, `{"t":["a"]}`, ""},
	})
}
