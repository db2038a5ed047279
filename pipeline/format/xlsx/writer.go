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

// Excel's limits.
const (
	maxRows      = 1 << 20
	maxCellText  = 32767 // UTF-16 code units
	maxSheetName = 31
)

const (
	opWrite                = "write workbook"
	sheetPart              = "xl/worksheets/sheet1.xml"
	declaration            = `<?xml version="1.0" encoding="UTF-8" standalone="yes"?>` + "\n"
	mainNamespace          = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
	relationshipsNamespace = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
)

// Cell styles, by their index in the workbook. The decimal styles start at styleDecimals, one for each scale.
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

// maxShownScale is the maximum number of decimal places that a format displays.
const maxShownScale = 15

// IsSheetName reports whether Excel accepts name as a sheet name.
func IsSheetName(name string) bool {
	return name != "" && len(utf16.Encode([]rune(name))) <= maxSheetName && strings.Trim(name, "'") == name &&
		!strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || strings.ContainsRune(`[]:*?/\`, c) })
}

// sheetWriter writes a workbook with one sheet, row by row. It writes strings inline in their cells, so it does not
// need to buffer anything.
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
		w.err = errs.E(errs.Invalid, opWrite, "a sheet is limited to %d columns, but the rows have %d", maxColumns, len(fields)).WithHint("remove some columns with a select step")
		return w
	}
	for _, part := range fixedParts(cmp.Or(name, "Sheet1")) {
		if w.beginPart(part[0]); w.err != nil {
			return w
		}
		w.sheet.WriteString(declaration + part[1])
	}
	if w.beginPart(sheetPart); w.err != nil {
		return w
	}
	w.sheet.WriteString(declaration + `<worksheet xmlns="` + mainNamespace + `"><sheetViews><sheetView workbookViewId="0">` +
		`<pane ySplit="1" topLeftCell="A2" activePane="bottomLeft" state="frozen"/></sheetView></sheetViews><cols>`)
	header := make([]value, len(fields))
	for i, f := range fields {
		width := 12
		if f.Type == "time" { // use a wider column, because Excel shows ### for a timestamp that does not fit
			width = 20
		}
		fmt.Fprintf(w.sheet, `<col min="%d" max="%[1]d" width="%d" customWidth="1"/>`, i+1, min(max(width, len(f.Name)+2), 60))
		header[i] = value{text: f.Name, kind: kindLabel}
	}
	w.sheet.WriteString("</cols><sheetData>")
	w.row(header)
	return w
}

// beginPart finishes the current part and starts the next. The bufio.Writer reports write errors when it is flushed.
func (w *sheetWriter) beginPart(name string) {
	if w.sheet != nil {
		w.err = cmp.Or(w.err, w.sheet.Flush())
	}
	part, err := w.zip.Create(name)
	w.sheet, w.err = bufio.NewWriter(part), cmp.Or(w.err, err)
}

// row writes one row. The values have the form that rowReader returns.
func (w *sheetWriter) row(values []value) {
	if w.rows++; w.err == nil && w.rows > maxRows {
		w.err = errs.E(errs.Exhausted, opWrite, "a sheet is limited to %d rows below its header", maxRows-1).WithHint("write CSV or Parquet, or write a separate workbook for each value of a column")
	}
	if w.err != nil {
		return
	}
	fmt.Fprintf(w.sheet, `<row r="%d">`, w.rows)
	for i, v := range values {
		if !v.isBlank() {
			w.cell(i, v)
		}
	}
	w.sheet.WriteString("</row>")
}

func (w *sheetWriter) cell(column int, v value) {
	name := cellName(column, w.rows)
	stored, style, ok := numberOf(v, &w.fields[column])
	switch {
	case v.kind == kindNumber && v.text == "true":
		fmt.Fprintf(w.sheet, `<c r="%s" t="b"><v>1</v></c>`, name)
	case v.kind == kindNumber && v.text == "false":
		fmt.Fprintf(w.sheet, `<c r="%s" t="b"><v>0</v></c>`, name)
	case ok:
		fmt.Fprintf(w.sheet, `<c r="%s" s="%d"><v>%s</v></c>`, name, style, stored)
	case len(v.text) > maxCellText && len(utf16.Encode([]rune(v.text))) > maxCellText:
		w.err = errs.E(errs.Invalid, opWrite, "column %q exceeds the limit of %d characters per cell in cell %s", w.fields[column].Name, maxCellText, name).
			WithHint("shorten the value with substring, or write CSV or Parquet")
	default:
		// An inline string is never interpreted as a formula, and the text format keeps it a string when a user
		// edits the cell.
		style = styleText
		if w.rows == 1 {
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

// escape encodes s so that XML parsing followed by unescape restores it.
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

// fixedParts returns the names and contents of all parts other than the sheet (ECMA-376, parts 1 and 2).
func fixedParts(sheetName string) [][2]string {
	const mediaType = "application/vnd.openxmlformats-officedocument.spreadsheetml."
	relations := func(kindsAndTargets ...string) string {
		text := `<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">`
		for i := 0; i < len(kindsAndTargets); i += 2 {
			text += fmt.Sprintf(`<Relationship Id="rId%d" Type="%s/%s" Target="%s"/>`, i/2+1, relationshipsNamespace, kindsAndTargets[i], kindsAndTargets[i+1])
		}
		return text + "</Relationships>"
	}
	return [][2]string{
		{"[Content_Types].xml", `<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">` +
			`<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/><Default Extension="xml" ContentType="application/xml"/>` +
			`<Override PartName="/xl/workbook.xml" ContentType="` + mediaType + `sheet.main+xml"/><Override PartName="/xl/styles.xml" ContentType="` + mediaType + `styles+xml"/>` +
			`<Override PartName="/` + sheetPart + `" ContentType="` + mediaType + `worksheet+xml"/></Types>`},
		{"_rels/.rels", relations("officeDocument", "xl/workbook.xml")},
		{"xl/workbook.xml", `<workbook xmlns="` + mainNamespace + `" xmlns:r="` + relationshipsNamespace + `"><bookViews><workbookView/></bookViews><sheets>` +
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
	return `<styleSheet xmlns="` + mainNamespace + `"><numFmts>` + formats.String() + `</numFmts>` +
		`<fonts><font><sz val="11"/><name val="Calibri"/></font><font><b/><sz val="11"/><name val="Calibri"/></font></fonts>` +
		`<fills><fill><patternFill patternType="none"/></fill><fill><patternFill patternType="gray125"/></fill></fills>` +
		`<borders><border><left/><right/><top/><bottom/><diagonal/></border></borders>` +
		`<cellStyleXfs><xf numFmtId="0" fontId="0" fillId="0" borderId="0"/></cellStyleXfs><cellXfs>` + styles.String() + `</cellXfs>` +
		`<cellStyles><cellStyle name="Normal" xfId="0" builtinId="0"/></cellStyles></styleSheet>`
}
