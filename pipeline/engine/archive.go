package engine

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
)

// archiveMark is a record at the beginning of an archive that WriteArchive makes. By it a slice tells
// an archive from a file, so that the control plane, whose nodes can be of two releases, need not.
const archiveMark = "RUNINK.files"

// InputSource makes the source of an input that was handed to a slice: a file, or an archive of several.
func InputSource(f *os.File, size int64) (Source, error) {
	head := make([]byte, 2048)
	n, err := f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fileError("open source", err)
	}
	h, err := tar.NewReader(bytes.NewReader(head[:n])).Next()
	if err == nil && h.Typeflag == tar.TypeXGlobalHeader && h.PAXRecords[archiveMark] != "" {
		return &ArchiveSource{File: f, Size: size}, nil
	}
	return &FileSource{File: f, Size: size, kept: true}, nil
}

// ArchiveSource reads the files of a tar archive that WriteArchive made: what a source with
// wildcards reads goes to a cluster as one file.
type ArchiveSource struct {
	File *os.File
	Size int64 // of File, checked

	at []int64 // where the content of each split begins
}

// WriteArchive writes the files of a source, in their order, with the names that name gives them. The same files make the same
// bytes.
func WriteArchive(w io.Writer, files []string, name func(path string) string) error {
	t := tar.NewWriter(w)
	mark := &tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{archiveMark: "1"}}
	if err := t.WriteHeader(mark); err != nil {
		return errs.E(errs.Internal, "read source", "%w", err)
	}
	for _, file := range files {
		if err := archive(t, file, name(file)); err != nil {
			return err
		}
	}
	return t.Close()
}

// PartitionName returns a file's name with those of its folders below dir that may give columns (plan.Partitions). Other names
// stay where they are.
func PartitionName(dir, file string) string {
	parts := strings.Split(filepath.ToSlash(below(dir, file)), "/")
	last := len(parts) - 1
	folders := slices.DeleteFunc(parts[:last:last], func(p string) bool { return !strings.Contains(p, "=") })
	return path.Join(append(folders, parts[last])...)
}

func archive(t *tar.Writer, file, name string) (err error) {
	r, err := (&FileSource{Path: file}).Open(context.Background(), Split{Name: file}, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	f, ok := r.(*fileReader)
	if !ok {
		return errs.E(errs.Invalid, "read source", "%s is no regular file", file).WithHint("write it to a file first")
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: f.was.Size(), Mode: 0o644, Format: tar.FormatPAX}
	if err := t.WriteHeader(h); err != nil {
		return errs.E(errs.Invalid, "read source", "%s: %w", file, err)
	}
	if _, err := io.Copy(t, r); err != nil {
		return err
	}
	return r.Verify()
}

// Splits implements Source: each file of the archive is one.
func (s *ArchiveSource) Splits(context.Context) ([]Split, error) {
	const op = "open source"
	if _, err := (&FileSource{File: s.File, Size: s.Size}).stat(); err != nil {
		return nil, err
	}
	var splits []Split
	all := io.NewSectionReader(s.File, 0, s.Size)
	for t := tar.NewReader(all); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return splits, nil
		}
		if err != nil {
			return nil, errs.E(errs.Corrupt, op, "%w", err)
		}
		if h.Typeflag == tar.TypeXGlobalHeader {
			continue
		}
		at, err := all.Seek(0, io.SeekCurrent) // the reader of an archive reads no further than a header
		if err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
		splits = append(splits, Split{Index: len(splits), Size: h.Size, Name: h.Name, Path: h.Name})
		s.at = append(s.at, at)
	}
}

// Open implements Source.
func (s *ArchiveSource) Open(_ context.Context, split Split, _ int64) (Reader, error) {
	return archived{io.NewSectionReader(s.File, s.at[split.Index], split.Size)}, nil
}

// Close closes the archive.
func (s *ArchiveSource) Close() error { return s.File.Close() }

// archived is a file in an archive, which nobody changes.
type archived struct{ *io.SectionReader }

// Verify implements Reader.
func (archived) Verify() error { return nil }

// Close implements Reader.
func (archived) Close() error { return nil }
