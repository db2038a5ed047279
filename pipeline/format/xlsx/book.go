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
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/unpack"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// Bounds of what is held of a workbook.
const (
	maxTexts = 512 << 20 // bytes of the texts that cells share
	maxParts = 1 << 16   // sheets, relations or styles
)

// book is what all sheets of a workbook share.
type book struct {
	zip          *zip.Reader
	sheets       []sheet
	from1904     bool   // dates count from 1904-01-01
	recalculates bool   // the writer asks for all formulas to be calculated when the workbook is opened
	looks        []look // by style
	texts        []byte
	ends         []uint32 // of each shared text
}

type sheet struct {
	name, part string
	hidden     bool
}

type relation struct{ kind, part string }

func openBook(z *zip.Reader) (*book, error) {
	b := &book{zip: z}
	const main = "xl/workbook.xml"
	if b.find(main) == nil {
		return nil, errs.E(errs.Invalid, op, "the file is a ZIP archive without %s", main).WithHint("save the workbook as .xlsx")
	}
	relations, err := b.relationsOf(main)
	if err != nil {
		return nil, err
	}
	err = b.each(main, func(_ *xmlrows.Tokens, e xml.StartElement) error {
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
		err = b.readTexts(part)
	}
	return b, err
}

// relationsPart returns the name of the part that lists what another one refers to.
func relationsPart(part string) string {
	return path.Join(path.Dir(part), "_rels", path.Base(part)+".rels")
}

// relationsOf returns what a part refers to, by id.
func (b *book) relationsOf(part string) (map[string]relation, error) {
	relations := map[string]relation{}
	return relations, b.each(relationsPart(part), func(_ *xmlrows.Tokens, e xml.StartElement) error {
		to := attribute(e, "Target")
		if !path.IsAbs(to) {
			to = path.Join(path.Dir(part), to)
		}
		if len(relations) < maxParts {
			relations[attribute(e, "Id")] = relation{path.Base(attribute(e, "Type")), strings.TrimPrefix(to, "/")}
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

func (b *book) find(part string) *zip.File {
	if i := slices.IndexFunc(b.zip.File, func(f *zip.File) bool { return strings.EqualFold(f.Name, part) }); i >= 0 {
		return b.zip.File[i]
	}
	return nil
}

func (b *book) open(part string) (*xmlrows.Tokens, error) {
	r, err := b.read(part)
	if err != nil {
		return nil, err
	}
	return xmlrows.NewTokens(r, "the workbook's part "+part), nil
}

func (b *book) read(part string) (io.Reader, error) {
	f := b.find(part)
	if f == nil {
		return nil, errs.E(errs.Corrupt, op, "the workbook lacks its part %s", part).WithHint("save the workbook again")
	}
	if e := unpack.Endless(f); e != nil {
		return nil, e.WithHint("save the sheet as CSV")
	}
	return unpack.Open(f)
}

// each calls f with every start tag of a part that f itself does not read.
func (b *book) each(part string, f func(*xmlrows.Tokens, xml.StartElement) error) error {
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

func (b *book) readStyles(part string) error {
	codes, within := map[string]string{}, ""
	return b.each(part, func(tokens *xmlrows.Tokens, e xml.StartElement) error {
		if tokens.Depth() == 2 {
			within = e.Name.Local
		}
		switch id := attribute(e, "numFmtId"); {
		case len(codes) > maxParts || len(b.looks) > 16*maxParts:
			return tokens.Errorf("it has more styles than a workbook can have")
		case within == "numFmts" && e.Name.Local == "numFmt":
			codes[id] = attribute(e, "formatCode")
		case within == "cellXfs" && e.Name.Local == "xf":
			b.looks = append(b.looks, lookOf(id, codes[id]))
		}
		return nil
	})
}

func (b *book) readTexts(part string) error {
	return b.each(part, func(tokens *xmlrows.Tokens, e xml.StartElement) error {
		if e.Name.Local != "si" {
			return nil
		}
		s, err := content(tokens)
		b.texts = append(b.texts, s.text...)
		b.ends = append(b.ends, uint32(len(b.texts)))
		if len(b.texts)+4*len(b.ends) > maxTexts {
			return errs.E(errs.Exhausted, op, "the texts of the workbook have more than %d MiB", maxTexts>>20).WithHint("save the sheet as CSV")
		}
		return err
	})
}

// shared returns a text by its number.
func (b *book) shared(number string) (string, bool) {
	i, err := strconv.Atoi(number)
	if err != nil || i < 0 || i >= len(b.ends) {
		return "", false
	}
	from := uint32(0)
	if i > 0 {
		from = b.ends[i-1]
	}
	return string(b.texts[from:b.ends[i]]), true
}

// held is what a cell or a shared text has in it.
type held struct {
	text       string
	inline     bool // text is that of a <t>
	hasFormula bool
	formula    string // empty where the cell shares that of another
}

// content reads the rest of a cell or a shared text. The pronunciation that Japanese texts carry is no part of them. Some
// libraries write an inline text as the cell's value too, and then the inline text counts.
func content(tokens *xmlrows.Tokens) (held, error) {
	var h held
	var stored, inline []byte
	var open []string
	for {
		token, err := tokens.Next()
		if err != nil {
			return h, err
		}
		switch token := token.(type) {
		case xml.StartElement:
			open, h.hasFormula = append(open, token.Name.Local), h.hasFormula || token.Name.Local == "f"
		case xml.CharData:
			switch n := len(open); {
			case n == 0:
			case open[n-1] == "v":
				stored = append(stored, token...)
			case open[n-1] == "t" && !slices.Contains(open, "rPh"):
				inline = append(inline, token...)
			case open[n-1] == "f":
				h.formula += string(token)
			}
		case xml.EndElement:
			if len(open) == 0 {
				h.text, h.inline = unescape(cmp.Or(string(inline), string(stored))), len(inline) > 0
				return h, nil
			}
			open = open[:len(open)-1]
		}
	}
}

// unescape reads _x000D_ as the character that it stands for (ECMA-376, part 1, 22.9.2.19).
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

// choose returns the sheet of a name, or without a name the first that is not hidden, and the names of the others.
func (b *book) choose(name string) (chosen sheet, others []string, err error) {
	for _, s := range b.sheets {
		if chosen.part == "" && (name == "" && !s.hidden || name != "" && strings.EqualFold(s.name, name)) {
			chosen = s
		} else {
			others = append(others, s.name)
		}
	}
	switch {
	case chosen.part != "":
		return chosen, others, nil
	case len(others) == 0:
		return chosen, nil, errs.E(errs.Invalid, op, "the workbook has no sheet with cells").WithHint("save the workbook again")
	}
	return chosen, nil, errs.E(errs.NotFound, op, "the workbook has no sheet %q", name).WithHint("name one with sheet=: %s", format.Quote(others))
}
