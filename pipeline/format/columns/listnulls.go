package columns

import (
	"io"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
)

// No format records null list elements in its metadata, so ListsWithNulls scans the first listRows rows for them. A
// file of up to smallFile bytes is quick to read, so smallFileRows rows are scanned instead.
const (
	listRows      = 100_000
	smallFile     = 16 << 20
	smallFileRows = 2_000_000
)

// ListsWithNulls returns the names of the list columns that have a null or non-finite element in the first rows. A
// list in a contract does not allow such elements.
func ListsWithNulls(c format.Columnar, fields []plan.Field, in io.ReaderAt, size int64) (names []string) {
	lists := slicesx.Without(fields, func(f plan.Field) bool { return FormOf(f.Type).Family != "list" })
	if len(lists) == 0 {
		return nil
	}
	rows := listRows
	if size <= smallFile {
		rows = smallFileRows
	}
	// Ignore errors, and use the rows that were read before the error. An error is expected for a large remote file,
	// whose middle has not been downloaded. If the file really is corrupt, the run will report it.
	_ = Each(c, lists, in, size, rows, func(r *Rows, row int) {
		if row != r.From {
			return
		}
		for i, pages := range r.Pages {
			if slices.ContainsFunc(pages, func(p *Page) bool { return p.Values != nil && slices.Contains(p.Values.Status, NestedHasNull) }) {
				names = append(names, lists[i].Name)
			}
		}
	})
	return slicesx.Distinct(names)
}
