package rewriter

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/plan"
)

// A sink that writes one file per value produces a tar archive. A file may be split into several chunks, which are
// entries with the same name.

// chunkSize is the buffered size at which a chunk of the copy is written.
const chunkSize = 8 << 20

// chunkedFile is a file in an archive, reassembled from its chunks.
type chunkedFile struct {
	name   string
	chunks []*io.SectionReader
	size   int64
}

// ReadAt implements io.ReaderAt.
func (f *chunkedFile) ReadAt(p []byte, off int64) (n int, err error) {
	for _, chunk := range f.chunks {
		if off < chunk.Size() && n < len(p) {
			k, err := chunk.ReadAt(p[n:min(int64(len(p)), int64(n)+chunk.Size()-off)], off)
			n += k
			if err != nil {
				return n, err
			}
		}
		off = max(off-chunk.Size(), 0)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func filesOf(archive *io.SectionReader) ([]*chunkedFile, error) {
	var files []*chunkedFile
	byName := map[string]*chunkedFile{}
	for t := tar.NewReader(archive); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		} else if err != nil {
			return nil, err
		}
		offset, err := archive.Seek(0, io.SeekCurrent) // the tar reader is positioned just after the header
		if err != nil {
			return nil, err
		}
		f := byName[h.Name]
		if f == nil {
			f = &chunkedFile{name: h.Name}
			files, byName[h.Name] = append(files, f), f
		}
		f.chunks, f.size = append(f.chunks, io.NewSectionReader(archive, offset, h.Size)), f.size+h.Size
	}
}

// FirstFile returns the content of the first file in an archive.
func FirstFile(archive *io.SectionReader) (*io.SectionReader, error) {
	files, err := filesOf(archive)
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, errors.New("the archive is empty")
	}
	return io.NewSectionReader(files[0], 0, files[0].size), nil
}

// chunkWriter writes a file to an archive in chunks.
type chunkWriter struct {
	archive *tar.Writer
	name    string
	buf     bytes.Buffer
}

// Write implements io.Writer.
func (w *chunkWriter) Write(p []byte) (int, error) {
	w.buf.Write(p)
	if w.buf.Len() < chunkSize {
		return len(p), nil
	}
	return len(p), w.flush()
}

func (w *chunkWriter) flush() error {
	if err := w.archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: w.name, Size: int64(w.buf.Len()), Mode: 0o644, Format: tar.FormatPAX}); err != nil {
		return err
	}
	_, err := w.buf.WriteTo(w.archive)
	return err
}

// copyArchive copies each file of an archive. It omits a file that has lost all its rows, because the file's name
// may be the value that must be forgotten.
func (c *copier) copyArchive(in *io.SectionReader, out io.Writer) error {
	files, err := filesOf(in)
	if err != nil {
		return err
	}
	t := tar.NewWriter(out)
	for i, f := range files {
		if c.limitReached() {
			break
		}
		w, keptBefore := &chunkWriter{archive: t, name: c.outputName(f.name, i+1)}, c.Kept
		c.dropsAll = c.pathHasSubject(f.name)
		if err := c.copyFile(io.NewSectionReader(f, 0, f.size), w); err != nil {
			return err
		}
		if c.Kept == keptBefore {
			continue
		}
		if err := w.flush(); err != nil {
			return err
		}
	}
	return t.Close()
}

// pathHasSubject reports whether a file's path contains a subject. It checks the searched partition columns, whose
// values are stored only in directory names.
func (c *copier) pathHasSubject(name string) bool {
	for _, partition := range plan.Partitions(c.Sink.URI) {
		if !slices.Contains(c.pathColumns, strings.Trim(partition.Value, "{}")) {
			continue
		}
		if slices.ContainsFunc(plan.Partitions(name), func(p plan.Partition) bool {
			return p.Name == partition.Name && c.find("string", p.Value) == pii.AsWord
		}) {
			return true
		}
	}
	return false
}

// outputName returns the name for the copy of the nth file. If file names contain a masked column, every column
// value in the name is replaced by the file's number.
func (c *copier) outputName(name string, n int) string {
	if !c.maskedNames {
		return name
	}
	_, name, _ = strings.Cut(c.Sink.URI, "://")
	for _, column := range c.Sink.Files {
		name = strings.ReplaceAll(name, "{"+column+"}", fmt.Sprint("masked-", n))
	}
	return strings.TrimPrefix(name, "/")
}
