package plan

import "slices"

// plain are the formats that every engine reads and writes. The code of the others is large, so only
// some programs have it.
var plain = []string{"csv", "jsonl", "json"}

// Special reports whether the block reads or writes a file of a format that not every engine has.
func (b *Block) Special() bool {
	if b.Reading != nil && b.Reading.Extra() {
		return true
	}
	return (b.Kind == KindSource || b.Kind == KindSink) && b.Format != "" && !slices.Contains(plain, b.Format)
}

// Whole reports whether the block writes a file that cannot be joined from the parts of several
// slices. That holds for CSV with another separator, too: who joins parts knows the headers of
// files that end with .csv.
func (b *Block) Whole() bool {
	return b.Kind == KindSink && (b.Format == "json" || b.Special() || b.Reading != nil || len(b.Files) > 0)
}
