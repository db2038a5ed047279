package columns

import (
	"io"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// listRows is how many rows say whether lists have nulls. No format says so in its metadata. Of a file up to smallFile,
// which is read quickly, more do.
const (
	listRows      = 100_000
	smallFile     = 16 << 20
	smallFileRows = 2_000_000
)

// ListsWithNulls names the lists of which an element in the first rows is null or not finite. The list of a contract takes none.
func ListsWithNulls(c format.Columnar, fields []plan.Field, in io.ReaderAt, size int64) (names []string) {
	lists := slices.DeleteFunc(slices.Clone(fields), func(f plan.Field) bool { return FormOf(f.Type).Family != "list" })
	if len(lists) == 0 {
		return nil
	}
	rows := listRows
	if size <= smallFile {
		rows = smallFileRows
	}
	// The rows before an error tell enough. Of a large remote file the middle is not here, and a run reports real damage.
	_ = Each(c, lists, in, size, rows, func(r *Rows, row int) {
		if row != r.From {
			return
		}
		for i, pages := range r.Pages {
			if slices.ContainsFunc(pages, func(p *Page) bool { return p.Values != nil && slices.Contains(p.Values.Has, HoldsGap) }) {
				names = append(names, lists[i].Name)
			}
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
