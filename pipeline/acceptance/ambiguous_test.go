package acceptance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/tools/testenv"
)

func TestCopiesKeepAllValues(t *testing.T) {
	const words = `{"v":9}` + "\n" + `{"v":"n/a"}`
	sum := steps(`"aggregate", key=[], v="sum(v)"`)
	checkAll(t, []fileCase{
		{"repeated and empty names", "in.csv", "id,amount,amount,\n1,10,20,7\n", "", nil, `{"id":1,"amount":10,"amount_2":20,"c4":7}`, ""},
		{"a name that is taken", "in.csv", "a,a,a_2\n1,2,3\n", "", nil, `{"a":1,"a_3":2,"a_2":3}`, ""},
		{"an empty field", "in.csv", "a,b,\n1,2,\n", "", nil, `{"a":1,"b":2}`, ""},
		{"a rare value", "in.csv", "a,b,\n" + strings.Repeat("1,2,\n", 30) + "3,4,5\n", "", steps(`"filter", where="a == 3"`), `{"a":3,"b":4,"c3":5}`, ""},
		{"a repeated key", "in.jsonl", `{"a":1,"a":2}`, "", nil, "", "two keys"},
		{"section numbers", "in.csv", "v\n1.1\n1.10\n1.9\n", "", nil, `{"v":"1.1"} {"v":"1.10"} {"v":"1.9"}`, "read as text"},
		{"a word in JSON", "in.jsonl", words, "", nil, `{"v":9} {"v":"n/a"}`, "so that n/a is kept"},
		{"its sum", "in.jsonl", words, "", sum, `{"v":9}`, ""},
		{"a word that is listed", "in.jsonl", words, `, null="n/a"`, nil, `{"v":9} {"v":null}`, ""},
		{"a listed word among texts", "in.jsonl", `{"v":"a"}` + "\n" + `{"v":"none"}`, `, null="none"`, nil, `{"v":"a"} {"v":null}`, ""},
		{"NaN", "in.csv", "id,v\n1,1.5\n2,NaN\n", "", steps(`"filter", where="id > 0"`), `{"id":1,"v":"1.5"} {"id":2,"v":"NaN"}`, "so that NaN is kept"},
		{"a sum with NaN", "in.csv", "v\n1.5\nNaN\n", "", sum, `{"v":1.5}`, ""},
		{"NA", "in.csv", "v\n1.5\nNA\n", "", nil, `{"v":1.5} {"v":null}`, ""},
	})
}

func TestRowOfTotals(t *testing.T) {
	const rows, doubt = "name,amount\na,1\nb,2\n", "may be the sum of the others"
	sum := steps(`"aggregate", key=[], n="sum(amount)"`)
	long := "name,amount\n" + strings.Repeat("a,1\n", files.ChunkSize/2)
	checkAll(t, []fileCase{
		{"a sum", "in.csv", rows + "Total,3\n", "", sum, "", doubt},
		{"above a footnote", "in.csv", rows + "TOTAL:,3\r\n,\r\nSource: us,\r\n", "", sum, "", doubt},
		{"in a later chunk", "in.csv", long + "Total,3", "", sum, "", doubt},
		{"under numbers", "in.csv", "id,name,amount\n1,a,1\n,Total,1\n", "", sum, "", doubt},
		{"fixed width", "in.txt", "name   amount\na           1\nTotal       1\n", "", sum, "", doubt},
		{"a workbook", "in.xlsx", workbook(t, "name|amount\na|1\nb|2\nTotal|3", "", ""), "", sum, "", doubt},
		{"skipped", "in.csv", rows + "Total,3\n", ", skip_footer=1", sum, `{"n":3}`, ""},
		{"confirmed", "in.csv", rows + "Total,3\n", ", skip_footer=0", sum, `{"n":6}`, ""},
		{"a copy", "in.csv", "name,amount\na,1\nTotal,1\n", "", nil, `{"name":"a","amount":1} {"name":"Total","amount":1}`, doubt},
		{"among the records", "in.csv", rows + "Total,3\nc,4\n", "", sum, `{"n":10}`, ""},
	})
}

func TestEmptyRowsAtTheEnd(t *testing.T) {
	const rows = "a,b\n1,x\n2,\n"
	for name, c := range map[string]struct {
		text, keys string
		want       int
	}{
		"two":                {rows + ",\n,\n", "", 2},
		"without a last LF":  {rows + ",\r\n,", "", 2},
		"several chunks":     {rows + strings.Repeat(",\n", files.ChunkSize), "", 2},
		"one in the middle":  {rows + ",\n3,y\n,\n", "", 4},
		"many in the middle": {rows + strings.Repeat(",\n", files.ChunkSize) + "3,y\n" + strings.Repeat(",\n", files.ChunkSize), "", 3 + files.ChunkSize},
		"confirmed":          {rows + ",\n", ", skip_footer=0", 3},
		"nulls everywhere":   {rows + ",y\n,\n", "", 4},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "in.csv", c.text)
			run(t, dir, sourceAndStep("in.csv", c.keys, sqlStep("SELECT count(*) AS n FROM src"))).wantRows(t, fmt.Sprintf(`{"n":%d}`, c.want))
		})
	}
}

func TestNumbersThatAreStoredAsText(t *testing.T) {
	sheet := func(rows string) string { return workbook(t, "k|v\n"+rows, "", "") }
	document := func(a, b string) string {
		return `<r><p w="1.125"><v>` + a + `</v></p><p w="2"><v>` + b + `</v></p></r>`
	}
	values := steps(`"select", fields=[v]`)
	checkAll(t, []fileCase{
		{"a decimal comma", "in.xlsx", sheet("a|1234,5\nb|2.125\nc|1.000,25"), "", values, `{"v":1234.5} {"v":2.125} {"v":1000.25}`, ""},
		{"thousands", "in.xlsx", sheet("a|1,234.5\nb|2,000"), "", values, `{"v":1234.5} {"v":2000}`, ""},
		{"either", "in.xlsx", sheet("a|1,234"), "", values, `{"v":"1,234"}`, "as text"},
		{"specified", "in.xlsx", sheet("a|1,234"), `, thousands=","`, values, `{"v":1234}`, ""},
		{"used as text", "in.xlsx", sheet("a|1234,5"), "", steps(`"derive", v="trim(v)"`), `{"k":"a","v":"1234,5"}`, "as text"},
		{"XML", "in.xml", document("1234,5", "7"), "", nil, `{"w":1.125,"v":1234.5} {"w":2,"v":7}`, ""},
		{"XML with thousands", "in.xml", document("1,234.5", "7.5"), "", values, `{"v":1234.5} {"v":7.5}`, ""},
		{"points with two meanings", "in.xml", document("1.234,5", "7,5"), "", values, `{"v":"1.234,5"} {"v":"7,5"}`, "as text"},
	})
}

func TestUncertainFixedWidthColumns(t *testing.T) {
	const items = "Item Name   Qty\nBlue Pens     5\nGrey Cups    12\n"
	checkAll(t, []fileCase{
		{"a name of two words", "in.txt", items, "", nil, "", `the heading "Item Name" may name one column or two`},
		{"its widths", "in.txt", items, ", widths=[12, 3]", steps(`"limit", n=1`), `{"Item Name":"Blue Pens","Qty":5}`, ""},
		{"padding shows two columns", "in.txt", "PID TTY    N\n  7 pts/0  1\n", "", nil, `{"PID":7,"TTY":"pts/0","N":1}`, ""},
		{"a value that is too long", "in.txt", "ID  NAME  N\n1   Al    1\n2   Annabel\n", "", nil, "", "line 3 does not fit the detected columns"},
	})
}

func TestFirstRecordBeyondTheSampleSize(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	large := strings.Repeat("x", infer.SampleSize+1<<20)
	for name, text := range map[string]string{
		"in.jsonl":  `{"id":1,"text":"%s"}` + "\n",
		"in.json":   "[\n{\n" + `"id":1,"text":"%s"}]`,
		"in.csv":    "id,text\n1,\"a\nb%s\"\n",
		"plain.csv": "id,text\n1,%s\n",
	} {
		dir := t.TempDir()
		dsl := readPipeline(name, "", `"select", fields=[id]`)
		write(t, dir, name, fmt.Sprintf(text, large))
		run(t, dir, dsl).wantRows(t, `{"id":1}`)
		write(t, dir, name, fmt.Sprintf(strings.Replace(text, "a\nb", "", 1), large+large))
		run(t, dir, dsl).wantError(t, "longer than 16777216 bytes")
	}
}

func TestRowsOfNullsSurviveACSVFile(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "in.jsonl", `{"s":"x","n":1}`+"\n{}\n"+`{"s":"y","n":2}`+"\n{}\n")
	run(t, dir, "@source(\"file://in.jsonl\", on_error=fail)\n\n@sink(\"file://copy.csv\", on_error=fail)\n\n@sink(\"file://out.jsonl\", from=in, on_error=fail)")
	run(t, dir, readPipeline("copy.csv", "")).wantRows(t, `{"s":"x","n":1}`, `{"s":null,"n":null}`, `{"s":"y","n":2}`, `{"s":null,"n":null}`)
	run(t, dir, sourceAndStep("copy.csv", "", sqlStep("SELECT count(*) AS n FROM src"))).wantRows(t, `{"n":4}`)
}
