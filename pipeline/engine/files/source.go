package files

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/sdk/connector"
)

// Split is a part of a source that is read independently and sequentially.
type Split struct {
	Index int
	Size  int64 // in bytes; -1 if unknown
	// Name is the split's file, if the source has several files.
	Name        string
	DisplayName string // name shown to users; see nameSplits
	// Version is the version of a connector's split.
	Version string
	// Path is the part of the file's path whose directory names may define partition columns (plan.Partitions).
	Path string
	// Seekable means that Open can start at any byte offset.
	Seekable bool
	// Estimate and Readers are those of a connector.Split.
	Estimate int64 `json:",omitempty"`
	Readers  int   `json:",omitempty"`
	// From and To restrict the split to the records that start in the byte range [From, To). To is 0 if the whole
	// split is read.
	From, To int64
	// Start says how the first record of the range is found in a text whose records may contain line breaks.
	Start RangeStart
	// Table and File are set if the split is a file of a connector's table.
	Table *connector.TableSchema `json:",omitempty"`
	File  *connector.DataFile    `json:",omitempty"`

	member func() (Reader, error) // opens a member of an archive, which the Source does not know about
}

// Source supplies the bytes of a source block. Open remembers which version of the split it opened, and reading
// fails if the split changes afterwards. position must be 0 unless Split.Seekable is set.
type Source interface {
	Splits(ctx context.Context) ([]Split, error)
	Open(ctx context.Context, split Split, position int64) (Reader, error)
}

// Reader reads the bytes of a split. Verify is called after the last byte has been read, and fails if the split has
// changed since it was opened.
type Reader interface {
	io.Reader
	Verify() error
	Close() error
}

// FileSource reads a file, specified by path or as an open file. The path may contain wildcards (see MatchFiles), in
// which case each matching file is a split.
type FileSource struct {
	Path string
	Dir  string   // the pipeline's directory; only directories below it may define partition columns
	File *os.File // used instead of Path if not nil; Open takes ownership of it
	Size int64    // expected size of File; 0 disables the check

	// Matched is the result of MatchFiles for Path, if the caller has it.
	Matched []string

	keepOpen bool // File is not closed, because refresh= may read it again
}

// Splits implements Source. Each file is one split.
func (s *FileSource) Splits(context.Context) ([]Split, error) {
	if s.File == nil && (plan.HasWildcard(s.Path) || IsDir(s.Path)) {
		files := s.Matched
		if files == nil {
			var err error
			if files, err = MatchFiles(s.Path); err != nil {
				return nil, err
			}
		}
		if files[0] != s.Path {
			splits := parallel.Map(files, s.splitOf)
			for i := range splits {
				splits[i].Index = i
			}
			return splits, nil
		}
	}
	fi, err := s.stat()
	if err != nil {
		return nil, err
	}
	return []Split{{Size: fi.Size(), Seekable: fi.Mode().IsRegular(), Path: RelativeTo(s.Dir, s.Path)}}, nil
}

func (s *FileSource) splitOf(file string) Split {
	split := Split{Size: -1, Name: file, Path: RelativeTo(s.Dir, file)}
	if fi, err := os.Stat(file); err == nil && fi.Mode().IsRegular() { // otherwise Open reports the error
		split.Size, split.Seekable = fi.Size(), true
	}
	return split
}

func (s *FileSource) stat() (os.FileInfo, error) {
	const op = "open source"
	var fi os.FileInfo
	var err error
	if s.File != nil {
		fi, err = s.File.Stat()
	} else {
		fi, err = os.Stat(s.Path)
	}
	if err != nil {
		return nil, WrapError(op, err)
	}
	if fi.IsDir() {
		return nil, errs.E(errs.Invalid, op, "%s is a directory", s.Path).WithHint("specify a file in that directory")
	}
	if s.File != nil && s.Size != 0 && fi.Size() != s.Size {
		return nil, errs.E(errs.Corrupt, op, "the input is %d bytes long, expected %d", fi.Size(), s.Size)
	}
	return fi, nil
}

// Open implements Source.
func (s *FileSource) Open(_ context.Context, split Split, position int64) (Reader, error) {
	f := s.File
	if f == nil {
		path := s.Path
		if split.Name != "" {
			path = split.Name
		}
		var err error
		if f, err = os.Open(path); err != nil {
			return nil, WrapError("open source", err)
		}
	}
	fi, err := f.Stat()
	if err != nil {
		return nil, errors.Join(WrapError("open source", err), f.Close())
	}
	if !fi.Mode().IsRegular() {
		return pipeReader{f}, nil
	}
	return &fileReader{File: f, info: fi, offset: position, keepOpen: s.keepOpen}, nil
}

// pipeReader reads a pipe, terminal or socket, which has no size to verify.
type pipeReader struct{ *os.File }

// Verify implements Reader.
func (pipeReader) Verify() error { return nil }

type fileReader struct {
	*os.File
	info     os.FileInfo
	offset   int64
	keepOpen bool
}

// Close implements io.Closer.
func (r *fileReader) Close() error {
	if r.keepOpen {
		return nil
	}
	return r.File.Close()
}

// Read implements io.Reader. It stops at the size that the file had when it was opened.
func (r *fileReader) Read(p []byte) (int, error) {
	remaining := r.info.Size() - r.offset
	if remaining <= 0 {
		return 0, io.EOF
	}
	n, err := r.ReadAt(p[:min(int64(len(p)), remaining)], r.offset)
	r.offset += int64(n)
	if errors.Is(err, io.EOF) {
		err = nil
		if r.offset < r.info.Size() {
			return n, errs.E(errs.Unavailable, "read source", "%w: the file was truncated while it was being read", io.ErrUnexpectedEOF)
		}
	}
	if err != nil {
		err = errs.E(errs.Unavailable, "read source", "%w", err)
	}
	return n, err
}

// Size returns the size that the file had when it was opened. Only regular files have this method, so its presence
// indicates that a Reader supports random access.
func (r *fileReader) Size() int64 { return r.info.Size() }

func (r *fileReader) Verify() error {
	current, err := r.Stat()
	if err != nil {
		return WrapError("verify source", err)
	}
	if current.Size() != r.info.Size() || !current.ModTime().Equal(r.info.ModTime()) {
		return errs.E(errs.Conflict, "verify source", "%s changed while it was being read", r.Name()).
			WithHint("write a new file and rename it over the old one")
	}
	return nil
}

// Relister is a Source that caches its listing. Relist discards the cached listing.
type Relister interface {
	Relist()
	// ReleaseResources releases whatever the source holds in the external system, such as a table lock. It is called after all
	// rows have been read.
	ReleaseResources() error
}
