package xlsx

import (
	"archive/zip"
	"cmp"
	"encoding/xml"
	"errors"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/unpack"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// Limits on the workbook data that is held in memory.
const (
	maxSharedStringBytes = 512 << 20 // bytes of shared strings
	maxParts             = 1 << 16   // number of sheets, relationships or styles
)

// workbook holds the data that all sheets of a workbook share.
type workbook struct {
	zip              *zip.Reader
	sheets           []sheet
	from1904         bool           // dates count from 1904-01-01
	recalculates     bool           // the workbook requests a recalculation of all formulas when it is opened
	formats          []numberFormat // indexed by style
	sharedStrings    []byte
	sharedStringEnds []uint32 // end offset of each shared string in sharedStrings
}

type sheet struct {
	name, part string
	hidden     bool
}

type relation struct{ kind, part string }

func openWorkbook(z *zip.Reader) (*workbook, error) {
	b := &workbook{zip: z}
	const main = "xl/workbook.xml"
	if b.find(main) == nil {
		return nil, errs.E(errs.Invalid, op, "the file is a ZIP archive without %s", main).WithHint("save the workbook as .xlsx")
	}
	relations, err := b.relationsOf(main)
	if err != nil {
		return nil, err
	}
	err = b.eachElement(main, func(_ *xmlrows.Tokens, e xml.StartElement) error {
		switch r := relations[attribute(e, "id")]; {
		case e.Name.Local == "workbookPr":
			b.from1904 = b.from1904 || isTrue(attribute(e, "date1904"))
		case e.Name.Local == "calcPr":
			b.recalculates = isTrue(attribute(e, "fullCalcOnLoad"))
		case e.Name.Local == "sheet" && r.kind == "worksheet" && len(b.sheets) < maxParts:
			b.sheets = append(b.sheets, sheet{attribute(e, "name"), r.part, cmp.Or(attribute(e, "state"), "visible") != "visible"})
		}
		return nil
	})
	parts := map[string]string{}
	for _, r := range relations {
		parts[r.kind] = r.part
	}
	if part := parts["styles"]; err == nil && part != "" {
		err = b.readStyles(part)
	}
	if part := parts["sharedStrings"]; err == nil && part != "" {
		err = b.readSharedStrings(part)
	}
	return b, err
}

// relationsPart returns the name of the part that lists the relationships of the given part.
func relationsPart(part string) string {
	return path.Join(path.Dir(part), "_rels", path.Base(part)+".rels")
}

// relationsOf returns the relationships of a part, by ID.
func (b *workbook) relationsOf(part string) (map[string]relation, error) {
	relations := map[string]relation{}
	return relations, b.eachElement(relationsPart(part), func(_ *xmlrows.Tokens, e xml.StartElement) error {
		target := strings.ReplaceAll(attribute(e, "Target"), `\`, "/")
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(part), target)
		}
		if len(relations) < maxParts {
			relations[attribute(e, "Id")] = relation{path.Base(attribute(e, "Type")), strings.TrimPrefix(target, "/")}
		}
		return nil
	})
}

func isTrue(s string) bool { return s == "1" || s == "true" }

func attribute(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

func (b *workbook) find(part string) *zip.File {
	return slicesx.First(b.zip.File, func(f *zip.File) bool { return strings.EqualFold(f.Name, part) })
}

func (b *workbook) open(part string) (*xmlrows.Tokens, error) {
	r, err := b.read(part)
	if err != nil {
		return nil, err
	}
	return xmlrows.NewTokens(r, "workbook part "+part), nil
}

func (b *workbook) read(part string) (io.Reader, error) {
	f := b.find(part)
	if f == nil {
		return nil, errs.E(errs.Corrupt, op, "workbook part %s is missing", part).WithHint("save the workbook again")
	}
	if e := unpack.CheckExpansion(f); e != nil {
		return nil, e.WithHint("save the sheet as CSV")
	}
	return unpack.Open(f)
}

// eachElement calls f for every start tag in a part, except the tags that f consumes itself.
func (b *workbook) eachElement(part string, f func(*xmlrows.Tokens, xml.StartElement) error) error {
	tokens, err := b.open(part)
	for err == nil {
		var token xml.Token
		tokens.Mark()
		token, err = tokens.Next()
		if e, ok := token.(xml.StartElement); ok {
			err = f(tokens, e)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (b *workbook) readStyles(part string) error {
	codes, section := map[string]string{}, ""
	return b.eachElement(part, func(tokens *xmlrows.Tokens, e xml.StartElement) error {
		if tokens.Depth() == 2 {
			section = e.Name.Local
		}
		switch id := attribute(e, "numFmtId"); {
		case len(codes) > maxParts || len(b.formats) > 16*maxParts:
			return tokens.Errorf("too many styles")
		case section == "numFmts" && e.Name.Local == "numFmt":
			codes[id] = attribute(e, "formatCode")
		case section == "cellXfs" && e.Name.Local == "xf":
			b.formats = append(b.formats, parseNumberFormat(id, codes[id]))
		}
		return nil
	})
}

func (b *workbook) readSharedStrings(part string) error {
	return b.eachElement(part, func(tokens *xmlrows.Tokens, e xml.StartElement) error {
		if e.Name.Local != "si" {
			return nil
		}
		s, err := readContent(tokens)
		b.sharedStrings = append(b.sharedStrings, s.text...)
		b.sharedStringEnds = append(b.sharedStringEnds, uint32(len(b.sharedStrings)))
		if len(b.sharedStrings)+4*len(b.sharedStringEnds) > maxSharedStringBytes {
			return errs.E(errs.Exhausted, op, "the workbook's shared strings exceed %d MiB", maxSharedStringBytes>>20).WithHint("save the sheet as CSV")
		}
		return err
	})
}

// sharedString returns the shared string with the given index.
func (b *workbook) sharedString(number string) (string, bool) {
	i, err := strconv.Atoi(number)
	if err != nil || i < 0 || i >= len(b.sharedStringEnds) {
		return "", false
	}
	from := uint32(0)
	if i > 0 {
		from = b.sharedStringEnds[i-1]
	}
	return string(b.sharedStrings[from:b.sharedStringEnds[i]]), true
}

// cellContent is the content of a cell or a shared string.
type cellContent struct {
	text       string
	inline     bool // text came from a <t> element
	hasFormula bool
	formula    string // empty if the cell shares the formula of another cell
}

// readContent reads the remainder of a cell or shared string element. It ignores the phonetic guides that accompany
// Japanese text. Some libraries write both an inline string and a value for a cell. The inline string then takes
// precedence.
func readContent(tokens *xmlrows.Tokens) (cellContent, error) {
	var content cellContent
	var stored, inline []byte
	var stack []string
	for {
		token, err := tokens.Next()
		if err != nil {
			return content, err
		}
		switch token := token.(type) {
		case xml.StartElement:
			stack, content.hasFormula = append(stack, token.Name.Local), content.hasFormula || token.Name.Local == "f"
		case xml.CharData:
			switch n := len(stack); {
			case n == 0:
			case stack[n-1] == "v":
				stored = append(stored, token...)
			case stack[n-1] == "t" && !slices.Contains(stack, "rPh"):
				inline = append(inline, token...)
			case stack[n-1] == "f":
				content.formula += string(token)
			}
		case xml.EndElement:
			if len(stack) == 0 {
				content.text, content.inline = unescape(cmp.Or(string(inline), string(stored))), len(inline) > 0
				return content, nil
			}
			stack = stack[:len(stack)-1]
		}
	}
}

// unescape replaces escapes such as _x000D_ with the characters that they encode (ECMA-376, part 1, 22.9.2.19).
func unescape(s string) string {
	if !strings.Contains(s, "_x") {
		return s
	}
	var units []uint16
	for rest := []rune(s); len(rest) > 0; rest = rest[1:] {
		if len(rest) >= 7 && rest[0] == '_' && rest[1] == 'x' && rest[6] == '_' {
			if n, err := strconv.ParseUint(string(rest[2:6]), 16, 16); err == nil {
				units, rest = append(units, uint16(n)), rest[6:]
				continue
			}
		}
		units = utf16.AppendRune(units, rest[0])
	}
	return string(utf16.Decode(units))
}

// selectSheet returns the named sheet, or the first visible sheet if name is empty. It also returns the names of the
// other sheets.
func (b *workbook) selectSheet(name string) (chosen sheet, otherSheets []string, err error) {
	for _, s := range b.sheets {
		if chosen.part == "" && (name == "" && !s.hidden || name != "" && strings.EqualFold(s.name, name)) {
			chosen = s
		} else {
			otherSheets = append(otherSheets, s.name)
		}
	}
	switch {
	case chosen.part != "":
		return chosen, otherSheets, nil
	case len(otherSheets) == 0:
		return chosen, nil, errs.E(errs.Invalid, op, "the workbook has no worksheets").WithHint("save the workbook again")
	}
	return chosen, nil, errs.E(errs.NotFound, op, "the workbook has no sheet %q", name).WithHint("set sheet= to one of %s", format.Quote(otherSheets))
}
