package plan

import "slices"

// basicFormats are the formats that every engine reads and writes. The code for the other formats is large, so only
// some engine binaries link it.
var basicFormats = []string{"csv", "jsonl", "json"}

// BlobFormat is the format of a source that has one row for each file.
const BlobFormat = "blob"

// HasExtendedFormat reports whether the block reads or writes a file format that only some engine binaries support.
func (b *Block) HasExtendedFormat() bool {
	if b.ReadOptions != nil && b.ReadOptions.NeedsExtraDecoder() {
		return true
	}
	return (b.Kind == KindSource || b.Kind == KindSink) && b.Format != "" && !slices.Contains(basicFormats, b.Format)
}

// NeedsSingleWriter reports whether the block's file must be written by a single slice, because parts from several
// slices cannot be concatenated. This is also true of CSV with a custom delimiter, because the code that
// concatenates parts handles their header lines only if the file name ends in .csv.
func (b *Block) NeedsSingleWriter() bool {
	return b.Kind == KindSink && (b.Format == "json" || b.HasExtendedFormat() || b.ReadOptions != nil || len(b.Files) > 0 || b.IsOnlyStaged())
}
