package files

import (
	"cmp"
	"hash/crc32"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/spill"
)

// Output is a sink or dlq whose records several tasks can turn into files.
type Output struct {
	Block   *plan.Block
	URI     string        // with its parameters expanded
	Encoder Encoder       // nil for a dlq
	Scratch scratch.Space // nil means memory
	// Account lends the memory in which records are sorted by file, beyond a few megabytes. It may be nil.
	Account *spill.Account
}

// contentEncoder returns the encoder of a single file.
func (s *Output) contentEncoder() Encoder {
	enc := s.Encoder
	if intervals, ok := enc.(*intervalEncoder); ok {
		enc = intervals.Encoder
	}
	if multi, ok := enc.(*multiFileEncoder); ok {
		enc = multi.Encoder
	}
	return enc
}

// RecordsByBucket divides the output of the sink's encoder among n buckets, so that each file is in one bucket.
func (s *Output) RecordsByBucket(data []byte, n int, yield func(bucket int, data []byte) error) error {
	if len(s.Block.Files) == 0 {
		return yield(0, data)
	}
	for len(data) > 0 {
		name, _, rest := cutPiece(data)
		if err := yield(int(crc32.ChecksumIEEE(name)%uint32(n)), data[:len(data)-len(rest)]); err != nil {
			return err
		}
		data = rest
	}
	return nil
}

// fileSequence receives the records of one file after another.
type fileSequence interface {
	// writerFor returns the writer for the next size bytes of records of the file with the given URI. It ends the previous file if
	// that is another one.
	writerFor(uri string, size int) (io.Writer, error)
}

// fileGrouper passes the output of a sink's encoder to a fileSequence. The records of a sink with many files are
// sorted first. Writing the files side by side would take a chunk of memory for each, and give them tiny row groups.
type fileGrouper struct {
	output *Output
	to     fileSequence
	sorter *pieceSorter // nil if the URI references no columns
}

func (s *Output) newGrouper(to fileSequence) fileGrouper {
	g := fileGrouper{output: s, to: to}
	if len(s.Block.Files) > 0 {
		g.sorter = &pieceSorter{space: cmp.Or(s.Scratch, scratch.Memory()), account: s.Account, runBytes: maxBufferedBytes, fanIn: maxMergedRuns}
	}
	return g
}

var _ io.Writer = fileGrouper{}

// Write implements io.Writer.
func (g fileGrouper) Write(data []byte) (int, error) {
	if g.sorter == nil && len(data) > 0 {
		return len(data), g.add(g.output.URI, data)
	}
	for rest := data; len(rest) > 0; {
		var name, records []byte
		name, records, rest = cutPiece(rest)
		if err := g.sorter.add(name, records); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

func (g fileGrouper) add(uri string, records []byte) error {
	file, err := g.to.writerFor(uri, len(records))
	if err == nil {
		_, err = file.Write(records)
	}
	return err
}

// flush passes on the records that have been held back.
func (g fileGrouper) flush() error {
	if g.sorter == nil {
		return nil
	}
	prefix := plan.Scheme(g.output.URI) + "://"
	uri := prefix
	err := g.sorter.drain(func(name, records []byte) error {
		if uri[len(prefix):] != string(name) {
			uri = prefix + string(name)
		}
		return g.add(uri, records)
	})
	return errs.Join(err, g.sorter.close())
}

func (g fileGrouper) discard() {
	if g.sorter != nil {
		_ = g.sorter.close() // the file's contents are no longer needed
	}
}
