package acceptance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// workbook builds an XLSX file from rows whose cells are separated by |. A cell is a string, a number, a number with
// its format (0.5@[h]:mm), a formula with its result (=A1+1=3), or an error. extraXML is added after the cells, and
// tableAttrs holds the attributes of a table.
func workbook(t *testing.T, rows, extraXML, tableAttrs string) string {
	t.Helper()
	return workbookWithSheets(t, rows, extraXML, tableAttrs, "")
}

// workbookWithSheets is like workbook. otherSheets holds the elements of more sheets, for which the part d has a table.
func workbookWithSheets(t *testing.T, rows, extraXML, tableAttrs, otherSheets string) string {
	t.Helper()
	var sheet, formats, styles strings.Builder
	count := 0
	for r, row := range strings.Split(rows, "\n") {
		fmt.Fprintf(&sheet, `<row r="%d">`, r+1)
		for c, cell := range strings.Split(row, "|") {
			name := fmt.Sprintf("%c%d", 'A'+c, r+1)
			switch number, format, formatted := strings.Cut(cell, "@"); {
			case cell == "":
			case cell[0] == '=':
				formula, result, _ := strings.Cut(cell[1:], "=")
				fmt.Fprintf(&sheet, `<c r="%s"><f>%s</f><v>%s</v></c>`, name, formula, result)
			case cell[0] == '#':
				fmt.Fprintf(&sheet, `<c r="%s" t="e"><v>%s</v></c>`, name, cell)
			case formatted:
				count++
				fmt.Fprintf(&formats, `<numFmt numFmtId="%d" formatCode='%s'/>`, 200+count, strings.ReplaceAll(format, "<", "&lt;"))
				fmt.Fprintf(&styles, `<xf numFmtId="%d"/>`, 200+count)
				fmt.Fprintf(&sheet, `<c r="%s" s="%d"><v>%s</v></c>`, name, count, number)
			case strings.Trim(cell, "-.0123456789") == "":
				fmt.Fprintf(&sheet, `<c r="%s"><v>%s</v></c>`, name, cell)
			default: // some libraries write the string twice, like this
				fmt.Fprintf(&sheet, `<c r="%s" t="inlineStr"><v>%s</v><is><t>%[2]s</t></is></c>`, name, cell)
			}
		}
		sheet.WriteString("</row>")
	}
	return archiveOf(t,
		"xl/workbook.xml", `<workbook><sheets><sheet name="S" id="s"/>`+otherSheets+`</sheets><calcPr fullCalcOnLoad="1"/></workbook>`,
		"xl/_rels/workbook.xml.rels", `<r><r Id="s" Type="worksheet" Target="sheets/s.xml"/><r Id="d" Type="worksheet" Target="sheets/d.xml"/><r Id="y" Type="styles" Target="styles.xml"/></r>`,
		"xl/styles.xml", "<s><numFmts>"+formats.String()+`</numFmts><cellXfs><xf numFmtId="0"/>`+styles.String()+"</cellXfs></s>",
		"xl/sheets/s.xml", "<w><sheetData>"+sheet.String()+"</sheetData>"+extraXML+"</w>",
		"xl/sheets/d.xml", "<w><sheetData><row><c><v>1</v></c><c><v>2</v></c></row></sheetData></w>",
		"xl/sheets/_rels/s.xml.rels", `<r><r Id="t" Type="table" Target="../table.xml"/></r>`,
		"xl/table.xml", "<table "+tableAttrs+"/>")
}

func merged(areas ...string) string {
	return `<mergeCells><mergeCell ref="` + strings.Join(areas, `"/><mergeCell ref="`) + `"/></mergeCells>`
}

func TestLocatingTheTableInASheet(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	plain := func(rows string) string { return workbook(t, rows, "", "") }
	const shops, want = "shop|n\na|1\nb|2", `{"shop":"a","n":1} {"shop":"b","n":2}`
	const years, ofYears = "shop|2023||2024\n|n|sum|n|sum\na|1|2|3|4", `{"shop":"a","2023 n":1,"2023 sum":2,"2024 n":3,"2024 sum":4}`
	twoRows, totals := workbook(t, years, merged("A1:A2", "B1:C1", "D1:E1"), ""), workbook(t, shops+"\nTotal|3", "", `ref="A1:B4" totalsRowCount="1"`)
	checkAll(t, []fileCase{
		{"a title and a date", "in.xlsx", plain("Shops||45413@yyyy-mm-dd\n\nshop|city|by\na|Oslo|Ada"), "", nil, `{"shop":"a","city":"Oslo","by":"Ada"}`, "row 3"},
		{"labels", "in.xlsx", plain("Report:|Sales\nBy:|Ada\n\n" + shops), "", nil, want, "row 4"},
		{"two merged rows", "in.xlsx", twoRows, "", nil, ofYears, "rows 1 to 2"},
		{"two rows that are named", "in.xlsx", plain(years), ", header_row=[1, 2]", nil, ofYears, ""},
		{"the upper row is the fuller one", "in.xlsx", workbook(t, "id|who|score\n||low|high\n1|a|2|3", merged("A1:A2", "B1:B2", "C1:D1"), ""), "", nil, `{"id":1,"who":"a","score low":2,"score high":3}`, "rows 1 to 2"},
		{"labels above names that differ", "in.xlsx", workbook(t, "|Q1\nshop|jan|feb\na|1|2", merged("B1:C1"), ""), "", nil, `{"shop":"a","jan":1,"feb":2}`, ""},
		{"names that a pipeline relies on", "in.xlsx", twoRows, "", steps(`"select", fields=[c1, sum_2]`), `{"c1":"a","sum_2":4}`, ""},
		{"range", "in.xlsx", plain("x|y|z|w\nx|shop|n|w\nx|a|1|w\nx|b|2|w\nx|c|3|w"), `, range="B2:C4"`, nil, want, ""},
		{"range without a header", "in.xlsx", plain("x|y\n1|2"), `, range="B2:", header=false`, nil, `{"c1":2}`, ""},
		{"an empty header", "in.xlsx", plain("\n" + shops), ", header_row=1", nil, "", "header in row 1"},
		{"the totals of a table", "in.xlsx", totals, "", nil, want, "table totals in A4:B4"},
		{"totals that are kept", "in.xlsx", totals, ", skip_footer=0", nil, want + ` {"shop":"Total","n":3}`, ""},
		{"totals that are counted", "in.xlsx", totals, ", skip_footer=1", nil, want, ""},
		{"a sum by hand", "in.xlsx", plain(shops + "\nall|=SUM(B2:B3)=3"), "", nil, want + ` {"shop":"all","n":3}`, "sum of the rows above in cell B4"},
		{"its sum", "in.xlsx", plain(shops + "\nall|=SUM(B2:B3)=3"), "", steps(`"aggregate", key=[], n="sum(n)"`), "", "sum of the rows above in cell B4"},
		{"a title that may be a record", "in.xlsx", plain("Staff\nname|city|team\nAda|Oslo|a"), "", nil, "", "header_row="},
		{"footnotes", "in.xlsx", plain(shops + "\n\nSource: us\nAll rights"), "", nil, want, "from row 5 on"},
		{"a last record with gaps", "in.xlsx", plain(shops + "\n\nc"), "", nil, want + ` {"shop":"c","n":null}`, ""},
		{"a remark among records", "in.xlsx", plain("shop|n\na|1\n\nNote: x\nb|2"), "", steps(`"aggregate", key=[], n="count()"`), `{"n":3}`, ""},
	})
}

func TestCellsOfASheet(t *testing.T) {
	plain := func(rows string) string { return workbook(t, rows, "", "") }
	regions := workbook(t, "region|year|n\nNorth|2024|1\n||2", merged("A2:A3", "B2:B3"), "")
	hours := plain("id|worked\n1|0.375@[h]:mm\n2|4.5@[h]:mm:ss\n3|-1.5@[mm]:ss")
	const first = `{"region":"North","year":2024,"n":1} `
	checkAll(t, []fileCase{
		{"merged labels", "in.xlsx", regions, "", steps(`"select", fields=[region]`), `{"region":"North"} {"region":"North"}`, "numbers in merged cells"},
		{"merged numbers", "in.xlsx", regions, "", nil, "", "numbers in merged cells such as B2:B3"},
		{"merged amounts as a text", "in.xlsx", workbook(t, "k|fee|h\na|€ 12.50|0.25@h:mm\nb", merged("B2:B3", "C2:C3"), ""), "", steps(`"select", fields=[fee]`), "", "B2:B3"},
		{"and as a time", "in.xlsx", workbook(t, "k|h\na|0.25@h:mm\nb", merged("B2:B3"), ""), "", nil, "", "B2:B3"},
		{"merged=fill", "in.xlsx", regions, ", merged=fill", nil, first + `{"region":"North","year":2024,"n":2}`, ""},
		{"merged=blank", "in.xlsx", regions, ", merged=blank", nil, first + `{"region":null,"year":null,"n":2}`, ""},
		{"not calculated", "in.xlsx", plain("a|b\n2|=A2*2=0"), "", nil, "", "never calculated: cell B2"},
		{"calculated", "in.xlsx", plain("a|b\n2|=A2*2=4"), "", nil, `{"a":2,"b":4}`, ""},
		{"errors", "in.xlsx", plain("a|b\n1|#DIV/0!\n2|#SPILL!\n3|4"), "", steps(`"aggregate", key=[], b="sum(b)"`), `{"b":4}`, "#DIV/0! in B2"},
		{"durations", "in.xlsx", hours, "", steps(`"aggregate", key=[], most="max(worked)", least="min(worked)", all="sum(worked)"`), `{"most":"108:00:00","least":"-36:00:00","all":"81:00:00"}`, ""},
		{"durations that are printed", "in.xlsx", hours, "", steps(`"derive", worked="string(worked)"`, `"limit", n=1`), `{"id":1,"worked":"09:00:00"}`, ""},
		{"a range within merged cells", "in.xlsx", regions, `, range="A3:", header=false, merged=fill`, nil, `{"c1":"North","c2":2024,"c3":2}`, ""},
		{"a range beside them", "in.xlsx", workbook(t, "x|y\nwide", merged("A2:B2"), ""), `, range="B1:", merged=fill`, nil, `{"y":"wide"}`, ""},
		{"no header and a gap", "in.xlsx", plain("|1\n2|3"), ", header=false", nil, `{"c1":null,"c2":1} {"c1":2,"c2":3}`, ""},
		{"durations as texts", "in.xlsx", hours, "", steps(`"filter", where="worked startsWith '1'"`), `{"id":2,"worked":"108:00:00"}`, ""},
		{
			"codes", "in.xlsx", plain(`a|b|c|d` + "\n" + `10671234@00000\-0000|1234567@000-00-0000|1067@[<=99999]00000;00000\-0000|301234567@\(000\)" "000-0000`), "", nil,
			`{"a":"01067-1234","b":"001-23-4567","c":"01067","d":"(030) 123-4567"}`, "",
		},
		{"a code as a number", "in.xlsx", plain("a|b\n1067@00000|1"), `, types=["a=int64"]`, nil, `{"a":1067,"b":1}`, ""},
		{
			"units", "in.xlsx", plain("a|b|c|d|e\n12.5@#,##0.00 USD|99.5@0.0 CHF|3@0 m|4@General days|0.5@h:mm:ss.00"), "", nil,
			`{"a":12.5,"b":99.5,"c":3,"d":4,"e":"12:00:00"}`, "",
		},
	})
}

// The values that a sink writes are read back unchanged, and no string becomes a number, a date or a formula.
func TestWorkbookSink(t *testing.T) {
	dir := t.TempDir()
	rows := []string{
		`{"text":"007","n":1,"x":1.5,"ok":true,"day":"2024-02-29","at":"2024-05-01T13:14:15.25Z","long":"1234567890123456789"}`,
		`{"text":"=1+1","n":null,"x":-1e-7,"ok":false,"day":"1850-01-01","at":"2024-05-01T13:14:15.000001Z","long":"2"}`,
		`{"text":" a\r\n\u0001<&>_x0041_ ","n":3,"x":0.1,"ok":null,"day":null,"at":null,"long":"3"}`,
	}
	write(t, dir, "in.jsonl", strings.Join(rows, "\n"))
	toWorkbook := func(uri, keys string) outcome {
		return run(t, dir, strings.Replace(readPipeline("in.jsonl", `, types=["long=int64"]`), `out.jsonl"`, uri+`"`+keys, 1))
	}
	toWorkbook("copy.xlsx", `, sheet="R&D"`).wantRows(t)
	run(t, dir, readPipeline("copy.xlsx", `, sheet="R&D"`)).wantRows(t, rows...)
	toWorkbook("by/ok={ok}/part.xlsx", ", hive_partitioning=true").wantRows(t)
	run(t, dir, readPipeline("by/", ", hive_partitioning=true", `"select", fields=[ok, n]`)).wantRows(t, `{"ok":null,"n":3}`, `{"ok":false,"n":null}`, `{"ok":true,"n":1}`)
	toWorkbook("copy.xlsx", `, sheet="a/b"`).wantError(t, "invalid sheet name")
	toWorkbook("copy.xlsx.gz", "").wantError(t, "already compressed internally")
	write(t, dir, "in.jsonl", `{"long":1,"text":"`+strings.Repeat("x", 40_000)+`"}`)
	toWorkbook("copy.xlsx", "").wantError(t, "32767 characters per cell in cell B2")
}

func TestSparseSheets(t *testing.T) {
	checkAll(t, []fileCase{
		{"A1 and B2", "in.xlsx", workbook(t, "a\n|b", "", ""), "", nil, `{"a":null,"c2":"b"}`, ""},
		{"A1 and B3", "in.xlsx", workbook(t, "a\n\n|b", "", ""), "", nil, `{"a":null,"c2":"b"}`, ""},
		{"A1, A2 and B3", "in.xlsx", workbook(t, "a\nx\n|b", "", ""), "", nil, `{"a":"x","c2":null} {"a":null,"c2":"b"}`, ""},
		{"numbers", "in.xlsx", workbook(t, "1\n|2", "", ""), "", nil, `{"c1":1,"c2":null} {"c1":null,"c2":2}`, ""},
	})
}

func TestWarningsOfASheetAreNotRepeated(t *testing.T) {
	for message, rows := range map[string]string{
		"error cells":           "a|n\nx|1\ny|#N/A",
		"sum of the rows above": "a|n\nx|1\ny|2\nall|=SUM(B2:B3)=3",
	} {
		dir := t.TempDir()
		write(t, dir, "in.xlsx", workbook(t, rows, "", ""))
		got := run(t, dir, readPipeline("in.xlsx", ""))
		if all := warnings(t, dir) + got.notes; got.err != nil || strings.Count(all, message) != 1 {
			t.Errorf("want %q once, got %v:\n%s", message, got.err, all)
		}
	}
}

func TestFirstSheetWithoutRowsNamesTheOthers(t *testing.T) {
	for _, rows := range []string{"", "Note", "Read me\nThe rows are in the next sheet", "Updated|May"} {
		dir := t.TempDir()
		write(t, dir, "in.xlsx", workbookWithSheets(t, rows, "", "", `<sheet name="Data" id="d"/>`))
		run(t, dir, readPipeline("in.xlsx", "")).wantError(t, `the other sheets are "Data"`)
	}
}
