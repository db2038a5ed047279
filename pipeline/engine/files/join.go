package files

import (
	"archive/tar"
	"context"
	"io"
	"slices"

	"github.com/runink/runink/internal/mapsx"
)

// PartStore stores parts without a copy on the local disk.
type PartStore interface {
	// Accepts reports whether Store can be used.
	Accepts() bool
	// Store makes a part durable until the run ends, so that any of its processes can report the part. It calls write for
	// each attempt, and the content must have the part's size and digest.
	Store(ctx context.Context, p Part, write func(io.Writer) error) error
}

// Join writes the output's part to w. read must pass on the records if the output IsPlain, and otherwise the
// fragments, in order. The same input always gives the same bytes. The result has no row count.
func (s *Output) Join(w io.Writer, noDigest bool, read func(add func([]byte) error) error) (Part, error) {
	if s.IsPlain() {
		part, err := NewPartWriter(s.Block, w, s.Encoder, noDigest)
		if err != nil {
			return Part{}, err
		}
		err = read(func(records []byte) error { return part.Append(records, 0) })
		return part.Part(), err
	}
	part, err := NewPartWriter(s.Block, w, nil, noDigest)
	if err != nil {
		return Part{}, err
	}
	j := &joiner{Output: s, part: part, indexes: map[string][]byte{}}
	if len(s.Block.Files) > 0 {
		j.archive = tar.NewWriter(writerFunc(part.write))
	}
	if err := read(j.add); err != nil {
		return Part{}, err
	}
	err = j.end()
	return part.Part(), err
}

// joiner gives the files that consist of segments their headers and footers.
type joiner struct {
	*Output
	part    *PartWriter
	archive *tar.Writer       // nil if the output has one file
	header  []byte            // of each file
	indexes map[string][]byte // has an entry for each such file
}

func (j *joiner) add(fragment []byte) (err error) {
	file, data, _ := cutPiece(fragment[1:])
	name := string(file)
	switch fragment[0] {
	case fragmentVerbatim:
		return j.part.write(data)
	case fragmentContent:
		return j.appendTo(name, data)
	case fragmentIndex:
		j.indexes[name] = append(j.indexes[name], data...)
		return nil
	}
	if len(j.indexes) == 0 {
		if j.header, err = j.FileHeader(); err != nil {
			return err
		}
	}
	if _, started := j.indexes[name]; !started {
		j.indexes[name] = nil
		data = slices.Concat(j.header, data) // The preview of text reads only the first entry of an archive.
	}
	return j.appendTo(name, data)
}

func (j *joiner) appendTo(name string, data []byte) error {
	if j.archive == nil || len(data) == 0 {
		return j.part.write(data)
	}
	return writeEntry(j.archive, name, data)
}

func (j *joiner) end() error {
	for name, index := range mapsx.Sorted(j.indexes) {
		footer, err := j.FileFooter(index)
		if err != nil {
			return err
		}
		if err := j.appendTo(name, footer); err != nil {
			return err
		}
	}
	if j.archive != nil {
		return j.archive.Close()
	}
	if j.part.bytes > 0 {
		return nil
	}
	// Repeated tasks of a nondeterministic step have left no rows.
	empty, err := NewPartWriter(j.Block, writerFunc(j.part.write), j.Encoder, true)
	if err != nil {
		return err
	}
	return empty.End()
}
