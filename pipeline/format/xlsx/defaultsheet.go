package xlsx

import (
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format/csv"
)

// checkDefaultSheet returns an error if the first sheet has only a few lines of text, and another sheet has a table. It
// must be called before readHeader.
func (t *table) checkDefaultSheet() error {
	if more, err := t.readAhead(headerSearchRows); more || err != nil {
		return err
	}
	isData := func(r row) bool { return r.values[len(r.values)-1].kind != kindLabel || !csv.IsRemark(r.texts()) }
	if len(t.lookahead) == 0 || slices.ContainsFunc(t.lookahead, isData) {
		return nil
	}
	for _, s := range t.book.sheets {
		if s.hidden || s.name == t.sheet {
			continue
		}
		if found, err := t.book.hasTable(s); err != nil {
			return err
		} else if found {
			return errs.E(errs.Invalid, op, "the first sheet, %q, may hold only a note%s", t.sheet, t.text.NameOtherSheets()).
				WithHint("set sheet= on @source to the sheet that has the rows")
		}
	}
	return nil
}

// hasTable reports whether one of the first rows of a sheet has several values.
func (b *workbook) hasTable(s sheet) (bool, error) {
	tokens, err := b.open(s.part)
	if err != nil {
		return false, err
	}
	rows := rowReader{book: b, sheet: s.name, tokens: tokens}
	for range headerSearchRows {
		r, err := rows.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil || !csv.IsRemark(r.texts()) {
			return err == nil, err
		}
	}
	return false, nil
}
