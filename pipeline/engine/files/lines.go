package files

import (
	"bytes"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// A TextReader counts the lines of each chunk as a whole. The lines within a chunk are counted only if a row needs its number.

// lineCursor is a place in a chunk whose line is known.
type lineCursor struct {
	line   int // in the text, from 1; 0 if the lines are unknown
	index  int // in Chunk.Data
	inFile plaintext.LineMap
}

func countLines(data []byte) int { return bytes.Count(data, []byte{'\n'}) }

// readsFiles reports whether the text of a source is that of files. Other connectors generate it from rows or messages.
func readsFiles(b *plan.Block) bool {
	return b.Connector == nil || slices.Contains([]string{"http", "https", "s3", "smb"}, plan.Scheme(b.URI))
}

// LineAt is the vector.Origins.Lines of a chunk of text. Its cost is proportional to the distance from the previous offset.
func (c *Chunk) LineAt(offset int64) int64 {
	at, data, to := &c.cursor, *c.Data, int(offset-c.Base)
	switch {
	case at.line == 0 || to < 0 || to > len(data):
		return 0
	case to < at.index:
		at.line -= countLines(data[to:at.index])
	default:
		at.line += countLines(data[at.index:to])
	}
	at.index = to
	return int64(at.inFile.Find(at.line))
}
