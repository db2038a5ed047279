package sqldb

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// checkSameTable detects a table that was created again with other rows, which the position would skip.
//
// A new Generation does not prove that, because a restored table has the same rows. Nor does a change in every row,
// because a table that is rebuilt every night may have a column with the time of the build. It is therefore an error
// only if most columns of the row at the position differ too. Weaker evidence produces a warning.
func (g *IncrementalReader) checkSameTable(ctx context.Context, t *Table, note cursorNote, position string) error {
	if position != "" && note.Origin != "" && note.Origin != g.origin() {
		return g.checkCopy(ctx, t, note, position)
	}
	if position == "" || note.Signature != t.signature() {
		return nil
	}
	lastRow, err := t.columnHashes(ctx, position)
	recreated, otherRow := note.Generation != "" && note.Generation != t.Generation, mostlyDiffer(note.LastRow, lastRow)
	if err != nil || !recreated && !otherRow {
		return err
	}
	known, skipped, anyUnchanged := note.Fingerprints.byIdentity(), 0, false
	err = t.forEachFingerprint(ctx, cursorRange{note.Floor, position}, func(fp fingerprint) {
		if rows := known[fp.identity]; len(rows) > 0 {
			skipped, anyUnchanged = skipped+1, anyUnchanged || slices.Contains(rows, fp.row)
		}
	})
	if err != nil || skipped == 0 || anyUnchanged {
		return err
	}
	reached, err := t.reaches(ctx, position)
	if err != nil {
		return err
	}
	source, column := g.Location.SourceName(), g.Location.CursorColumn
	if recreated && (otherRow || !reached) {
		return connector.Invalid(rereadHint, "%s was recreated with other rows, so the saved position in column %s would skip at least %d of them", source, column, skipped)
	}
	fmt.Fprintf(os.Stderr, "warning: the last %d rows that were read from %s have all changed, and are not read again. If they are new rows that reuse values of %s, %s\n", skipped, source, column, rereadHint)
	return nil
}

// origin names what a parameter can select. Names that differ only in a date get the same position.
func (g *IncrementalReader) origin() string { return g.Location.Database + "." + g.Location.Table }

// checkCopy lets a table continue from the position of another only if it has the rows that were read there.
func (g *IncrementalReader) checkCopy(ctx context.Context, t *Table, note cursorNote, position string) error {
	known, skipped, unchanged := note.Fingerprints.byIdentity(), 0, 0
	err := t.forEachFingerprint(ctx, cursorRange{note.Floor, position}, func(fp fingerprint) {
		if skipped++; slices.Contains(known[fp.identity], fp.row) {
			unchanged++
		}
	})
	if err != nil || 2*unchanged > skipped {
		return err
	}
	if first, err := t.nthLargest(ctx, cursorRange{"", position}, 0); err != nil || first == "" { // The position skips nothing.
		return err
	}
	return connector.Invalid(rereadHint+", which reads all of its rows", "%s is not a copy of %s, so the saved position in column %s would skip its own rows",
		strings.TrimSuffix(g.origin(), "."), strings.TrimSuffix(note.Origin, "."), g.Location.CursorColumn)
}

// columnHashes returns a hash of each column of a row with the given cursor value, or nothing if there is no such
// row. It omits the columns that identify the row.
func (t *Table) columnHashes(ctx context.Context, value string) (map[string]string, error) {
	identity := append([]string{t.CursorColumn}, t.Key...)
	var names, items []string
	for _, name := range t.ColumnNames {
		if !slices.ContainsFunc(identity, func(other string) bool { return strings.EqualFold(strings.Trim(other, `"`), strings.Trim(name, `"`)) }) {
			names, items = append(names, name), append(items, "left("+t.Hash([]string{name})+", 8)")
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	row := t.selectQuery("*", cursorRange{}) + " AND " + t.CursorColumn + " = " + t.Literal(value) + " ORDER BY " + strings.Join(identity, ", ") + " LIMIT 1"
	hashes := map[string]string{}
	err := t.forEachRow(ctx, "SELECT "+strings.Join(items, ", ")+" FROM ("+row+") AS last_row", func(line []byte, header bool) error {
		for i, hash := range strings.SplitN(strings.TrimSpace(string(line)), ",", len(names)) {
			if !header {
				hashes[names[i]] = hash
			}
		}
		return nil
	})
	return hashes, err
}

// mostlyDiffer reports whether more than half of the columns that both rows have differ.
func mostlyDiffer(a, b map[string]string) bool {
	balance := 0
	for column, hash := range a {
		if other, ok := b[column]; other == hash {
			balance--
		} else if ok {
			balance++
		}
	}
	return balance > 0
}
