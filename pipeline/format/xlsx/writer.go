package xlsx

import (
	"archive/zip"
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Limits of Excel.
const (
	maxRows      = 1 << 20
	maxCellText  = 32767 // UTF-16 units
	maxSheetName = 31
)

const (
	opWrite     = "write workbook"
	sheetPart   = "xl/worksheets/sheet1.xml"
	declaration = `<?xml version="1.0" encoding="UTF-8" standalone="yes"?>` + "\n"
	mainSpace   = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
	relatesTo   = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
)

// The styles of cells, by their place in the workbook. Those of decimals follow, by their scale.
const (
	styleGeneral = iota
	styleHeader
	styleText
	styleDate
	styleTime
	styleClock
	styleElapsed
	styleDecimals
)

// maxShownScale is the most digits behind the point that a format shows.
const maxShownScale = 15

// IsSheetName reports whether Excel opens a workbook with a sheet of that name.
func IsSheetName(name string) bool {
	return name != "" && len(utf16.Encode([]rune(name))) <= maxSheetName && strings.Trim(name, "'") == name &&
		!strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || strings.ContainsRune(`[]:*?/\`, c) })
}

// sheetWriter writes a workbook of one sheet, a row at a time. Texts stand in their cells, so it holds nothing in memory.
type sheetWriter struct {
	zip    *zip.Writer
	sheet  *bufio.Writer
	fields []plan.Field
	rows   int
	err    error
}

func newSheetWriter(out io.Writer, fields []plan.Field, name string) *sheetWriter {
	w := &sheetWriter{zip: zip.NewWriter(out), fields: fields}
	if len(fields) > maxColumns {
		w.err = errs.E(errs.Invalid, opWrite, "a sheet has at most %d columns, and the rows have %d", maxColumns, len(fields)).WithHint("leave some out with the step select")
		return w
	}
	for _, part := range fixedParts(cmp.Or(name, "Sheet1")) {
		if w.begin(part[0]); w.err != nil {
			return w
		}
		w.sheet.WriteString(declaration + part[1])
	}
	if w.begin(sheetPart); w.err != nil {
		return w
	}
	w.sheet.WriteString(declaration + `<worksheet xmlns="` + mainSpace + `"><sheetViews><sheetView workbookViewId="0">` +
		`<pane ySplit="1" topLeftCell="A2" activePane="bottomLeft" state="frozen"/></sheetView></sheetViews><cols>`)
	header := make([]value, len(fields))
	for i, f := range fields {
		width := 12
		if f.Type == "time" { // Excel shows ### for a time that does not fit
			width = 20
		}
		fmt.Fprintf(w.sheet, `<col min="%d" max="%[1]d" width="%d" customWidth="1"/>`, i+1, min(max(width, len(f.Name)+2), 60))
		header[i] = value{text: f.Name, kind: label}
	}
	w.sheet.WriteString("</cols><sheetData>")
	w.row(header)
	return w
}

// begin ends a part and begins the next. An error of a bufio.Writer shows when it is flushed.
func (w *sheetWriter) begin(name string) {
	if w.sheet != nil {
		w.err = cmp.Or(w.err, w.sheet.Flush())
	}
	part, err := w.zip.Create(name)
	w.sheet, w.err = bufio.NewWriter(part), cmp.Or(w.err, err)
}

// row writes values as the reader of a sheet returns them.
func (w *sheetWriter) row(values []value) {
	if w.rows++; w.err == nil && w.rows > maxRows {
		w.err = errs.E(errs.Exhausted, opWrite, "a sheet has at most %d rows below its header", maxRows-1).WithHint("write CSV or Parquet, or a workbook for each value of a column")
	}
	if w.err != nil {
		return
	}
	fmt.Fprintf(w.sheet, `<row r="%d">`, w.rows)
	for i, v := range values {
		if v.text != "" {
			w.cell(i, v)
		}
	}
	w.sheet.WriteString("</row>")
}

func (w *sheetWriter) cell(column int, v value) {
	name := cellName(column, w.rows)
	stored, style, ok := numberOf(v, &w.fields[column])
	switch {
	case v.kind == number && v.text == "true":
		fmt.Fprintf(w.sheet, `<c r="%s" t="b"><v>1</v></c>`, name)
	case v.kind == number && v.text == "false":
		fmt.Fprintf(w.sheet, `<c r="%s" t="b"><v>0</v></c>`, name)
	case ok:
		fmt.Fprintf(w.sheet, `<c r="%s" s="%d"><v>%s</v></c>`, name, style, stored)
	case len(v.text) > maxCellText && len(utf16.Encode([]rune(v.text))) > maxCellText:
		w.err = errs.E(errs.Invalid, opWrite, "column %q has a text of more than %d characters for cell %s, which is all that a cell holds", w.fields[column].Name, maxCellText, name).
			WithHint("shorten it with substring, or write CSV or Parquet")
	default:
		// An inline string is never a formula, and its format keeps it a text when somebody edits the cell.
		if style = styleText; w.rows == 1 {
			style = styleHeader
		}
		fmt.Fprintf(w.sheet, `<c r="%s" s="%d" t="inlineStr"><is><t xml:space="preserve">%s</t></is></c>`, name, style, escape(v.text))
	}
}

// Close implements io.Closer.
func (w *sheetWriter) Close() error {
	if w.err != nil {
		return w.err
	}
	w.sheet.WriteString("</sheetData></worksheet>")
	return errors.Join(w.sheet.Flush(), w.zip.Close())
}

// escape is the inverse of unescape, and then of the XML parser.
func escape(s string) string {
	var out strings.Builder
	for i, c := range s {
		switch {
		case c < ' ' && c != '\t' && c != '\n', c == 0xfffe, c == 0xffff, c == '_' && len(s) > i+6 && s[i+1] == 'x' && s[i+6] == '_':
			fmt.Fprintf(&out, "_x%04X_", c)
		case c == '<':
			out.WriteString("&lt;")
		case c == '>':
			out.WriteString("&gt;")
		case c == '&':
			out.WriteString("&amp;")
		default:
			out.WriteRune(c)
		}
	}
	return out.String()
}

// fixedParts returns the names and texts of the parts beside the sheet (ECMA-376, parts 1 and 2).
func fixedParts(sheetName string) [][2]string {
	const mediaType = "application/vnd.openxmlformats-officedocument.spreadsheetml."
	relations := func(kindsAndTargets ...string) string {
		text := `<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">`
		for i := 0; i < len(kindsAndTargets); i += 2 {
			text += fmt.Sprintf(`<Relationship Id="rId%d" Type="%s/%s" Target="%s"/>`, i/2+1, relatesTo, kindsAndTargets[i], kindsAndTargets[i+1])
		}
		return text + "</Relationships>"
	}
	return [][2]string{
		{"[Content_Types].xml", `<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">` +
			`<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/><Default Extension="xml" ContentType="application/xml"/>` +
			`<Override PartName="/xl/workbook.xml" ContentType="` + mediaType + `sheet.main+xml"/><Override PartName="/xl/styles.xml" ContentType="` + mediaType + `styles+xml"/>` +
			`<Override PartName="/` + sheetPart + `" ContentType="` + mediaType + `worksheet+xml"/></Types>`},
		{"_rels/.rels", relations("officeDocument", "xl/workbook.xml")},
		{"xl/workbook.xml", `<workbook xmlns="` + mainSpace + `" xmlns:r="` + relatesTo + `"><bookViews><workbookView/></bookViews><sheets>` +
			`<sheet name="` + strings.ReplaceAll(escape(sheetName), `"`, "&quot;") + `" sheetId="1" r:id="rId1"/></sheets></workbook>`},
		{"xl/_rels/workbook.xml.rels", relations("worksheet", "worksheets/sheet1.xml", "styles", "styles.xml")},
		{"xl/styles.xml", stylesPart()},
	}
}

func stylesPart() string {
	const firstOwnFormat = 164
	codes := []string{styleGeneral: "General", styleHeader: "@", styleText: "@", styleDate: "yyyy-mm-dd", styleTime: "yyyy-mm-dd hh:mm:ss", styleClock: "hh:mm:ss", styleElapsed: "[h]:mm:ss", styleDecimals: "0"}
	for scale := 1; scale <= maxShownScale; scale++ {
		codes = append(codes, "0."+strings.Repeat("0", scale))
	}
	var formats, styles strings.Builder
	for style, code := range codes {
		id, builtIn := map[string]int{"General": 0, "0": 1, "@": 49}[code]
		if !builtIn {
			id = firstOwnFormat + style
			fmt.Fprintf(&formats, `<numFmt numFmtId="%d" formatCode="%s"/>`, id, code)
		}
		font := 0
		if style == styleHeader {
			font = 1
		}
		fmt.Fprintf(&styles, `<xf numFmtId="%d" fontId="%d" fillId="0" borderId="0" xfId="0" applyNumberFormat="1" applyFont="1"/>`, id, font)
	}
	return `<styleSheet xmlns="` + mainSpace + `"><numFmts>` + formats.String() + `</numFmts>` +
		`<fonts><font><sz val="11"/><name val="Calibri"/></font><font><b/><sz val="11"/><name val="Calibri"/></font></fonts>` +
		`<fills><fill><patternFill patternType="none"/></fill><fill><patternFill patternType="gray125"/></fill></fills>` +
		`<borders><border><left/><right/><top/><bottom/><diagonal/></border></borders>` +
		`<cellStyleXfs><xf numFmtId="0" fontId="0" fillId="0" borderId="0"/></cellStyleXfs><cellXfs>` + styles.String() + `</cellXfs>` +
		`<cellStyles><cellStyle name="Normal" xfId="0" builtinId="0"/></cellStyles></styleSheet>`
}
