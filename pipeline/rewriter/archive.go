package rewriter

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/internal/plan"
)

// A sink with a file for each value writes a tar archive. A file can be in it in several pieces of the same name.

// pieceSize is from how many bytes on a piece of the copy is written.
const pieceSize = 8 << 20

// pieces is a file of an archive.
type pieces struct {
	name string
	of   []*io.SectionReader
	size int64
}

// ReadAt implements io.ReaderAt.
func (f *pieces) ReadAt(p []byte, off int64) (n int, err error) {
	for _, piece := range f.of {
		if off < piece.Size() && n < len(p) {
			k, err := piece.ReadAt(p[n:min(int64(len(p)), int64(n)+piece.Size()-off)], off)
			if n += k; err != nil {
				return n, err
			}
		}
		off = max(off-piece.Size(), 0)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func filesOf(archive *io.SectionReader) ([]*pieces, error) {
	var files []*pieces
	byName := map[string]*pieces{}
	for t := tar.NewReader(archive); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		} else if err != nil {
			return nil, err
		}
		at, err := archive.Seek(0, io.SeekCurrent) // the reader has read no further than the header
		if err != nil {
			return nil, err
		}
		f := byName[h.Name]
		if f == nil {
			f = &pieces{name: h.Name}
			files, byName[h.Name] = append(files, f), f
		}
		f.of, f.size = append(f.of, io.NewSectionReader(archive, at, h.Size)), f.size+h.Size
	}
}

// pieceWriter writes a file into an archive.
type pieceWriter struct {
	to   *tar.Writer
	name string
	held bytes.Buffer
}

// Write implements io.Writer.
func (w *pieceWriter) Write(p []byte) (int, error) {
	if w.held.Write(p); w.held.Len() < pieceSize {
		return len(p), nil
	}
	return len(p), w.flush()
}

func (w *pieceWriter) flush() error {
	if err := w.to.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: w.name, Size: int64(w.held.Len()), Mode: 0o644, Format: tar.FormatPAX}); err != nil {
		return err
	}
	_, err := w.held.WriteTo(w.to)
	return err
}

// archive copies each file of an archive. A file that has lost all its rows is left out, because its name may be the
// value that is to be forgotten.
func (c *copying) archive(in *io.SectionReader, out io.Writer) error {
	files, err := filesOf(in)
	if err != nil {
		return err
	}
	t := tar.NewWriter(out)
	for i, f := range files {
		if c.enough() {
			break
		}
		w, before := &pieceWriter{to: t, name: c.nameOf(f.name, i+1)}, c.Kept
		c.dropsAll = c.folderHasSubject(f.name)
		if err := c.file(io.NewSectionReader(f, 0, f.size), w); err != nil {
			return err
		}
		if c.Kept == before {
			continue
		}
		if err := w.flush(); err != nil {
			return err
		}
	}
	return t.Close()
}

// folderHasSubject reports whether a searched column that only the name of a file has is a subject there.
func (c *copying) folderHasSubject(name string) bool {
	for _, folder := range plan.Partitions(c.Sink.URI) {
		if !slices.Contains(c.inFolders, strings.Trim(folder.Value, "{}")) {
			continue
		}
		if slices.ContainsFunc(plan.Partitions(name), func(p plan.Partition) bool { return p.Name == folder.Name && c.subjects[pii.Subject(p.Value)] }) {
			return true
		}
	}
	return false
}

// nameOf returns the name of the nth file. Where a masked column names the files, a number stands for every value.
func (c *copying) nameOf(name string, n int) string {
	if !c.maskedNames {
		return name
	}
	_, name, _ = strings.Cut(c.Sink.URI, "://")
	for _, column := range c.Sink.Files {
		name = strings.ReplaceAll(name, "{"+column+"}", fmt.Sprint("masked-", n))
	}
	return strings.TrimPrefix(name, "/")
}
