package files

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/filearchive"
)

// InputSource returns the Source for an input that was passed to a slice, which is either a single file or an
// archive of several files.
func InputSource(f *os.File, size int64) (Source, error) {
	head := make([]byte, 2048)
	n, err := f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, WrapError("open source", err)
	}
	h, err := tar.NewReader(bytes.NewReader(head[:n])).Next()
	if err == nil && filearchive.IsMarker(h) {
		return &ArchiveSource{File: f, Size: size}, nil
	}
	return &FileSource{File: f, Size: size, keepOpen: true}, nil
}

// ArchiveSource reads the files of an archive of package filearchive. When a source has a wildcard, all matching
// files are sent to the cluster in one archive.
type ArchiveSource struct {
	File *os.File
	Size int64 // expected size of File

	offsets []int64 // offset of each split's content
}

// WriteArchive writes the files of a source to w as a tar archive, in the given order. entryName returns the name of
// each entry. The same files always produce the same bytes.
func WriteArchive(w io.Writer, files []string, entryName func(path string) string) error {
	t, err := filearchive.NewWriter(w)
	if err != nil {
		return errs.E(errs.Internal, "read source", "%w", err)
	}
	for _, file := range files {
		if err := addToArchive(t, file, entryName(file)); err != nil {
			return err
		}
	}
	return t.Close()
}

// PartitionName returns the file's path relative to dir, but keeps only the base name and the directories that may
// define partition columns (plan.Partitions).
func PartitionName(dir, file string) string {
	parts := strings.Split(filepath.ToSlash(RelativeTo(dir, file)), "/")
	last := len(parts) - 1
	dirs := slices.DeleteFunc(parts[:last:last], func(p string) bool { return !strings.Contains(p, "=") })
	return path.Join(append(dirs, parts[last])...)
}

func addToArchive(t filearchive.Writer, file, name string) (err error) {
	r, err := (&FileSource{Path: file}).Open(context.Background(), Split{Name: file}, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	f, ok := r.(*fileReader)
	if !ok {
		return errs.E(errs.Invalid, "read source", "%s is not a regular file", file).WithHint("write it to a file first")
	}
	if err := t.Add(name, f.info.Size(), r); err != nil {
		return errs.Wrap("archive "+file, err)
	}
	return r.Verify()
}

// Splits implements Source. Each file in the archive is one split.
func (s *ArchiveSource) Splits(context.Context) ([]Split, error) {
	const op = "open source"
	if _, err := (&FileSource{File: s.File, Size: s.Size}).stat(); err != nil {
		return nil, err
	}
	var splits []Split
	var offsets []int64
	archive := io.NewSectionReader(s.File, 0, s.Size)
	for t := tar.NewReader(archive); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			s.offsets = offsets
			return splits, nil
		}
		if err != nil {
			return nil, errs.E(errs.Corrupt, op, "%w", err)
		}
		if h.Typeflag == tar.TypeXGlobalHeader {
			continue
		}
		at, err := archive.Seek(0, io.SeekCurrent) // the tar reader never reads past the header
		if err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
		splits = append(splits, Split{Index: len(splits), Size: h.Size, Name: h.Name, Path: h.Name, Seekable: true})
		offsets = append(offsets, at)
	}
}

// Open implements Source.
func (s *ArchiveSource) Open(_ context.Context, split Split, position int64) (Reader, error) {
	return archiveEntryReader{io.NewSectionReader(s.File, s.offsets[split.Index]+position, split.Size-position)}, nil
}

// Close closes the archive.
func (s *ArchiveSource) Close() error { return s.File.Close() }

// archiveEntryReader reads a file in an archive. The archive never changes, so there is nothing to verify.
type archiveEntryReader struct{ *io.SectionReader }

// Verify implements Reader.
func (archiveEntryReader) Verify() error { return nil }

// Close implements Reader.
func (archiveEntryReader) Close() error { return nil }
