package lake

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// Store reads and writes files by location. It is safe for concurrent use. The error for a missing file matches
// fs.ErrNotExist.
type Store struct {
	// GrantFor may be set before the first use. It returns what a catalog says about the access to a location in S3.
	GrantFor func(ctx context.Context, location string) (s3client.Grant, error)

	options map[string]string
	auth    string

	mu      sync.Mutex
	clients map[string]*s3.Client // by Grant.ID
}

// NewStore returns a store that uses an endpoint's options and secret for S3.
func NewStore(options map[string]string, auth string) *Store {
	return &Store{options: options, auth: auth, clients: map[string]*s3.Client{}}
}

// Entry is a file in a directory.
type Entry struct {
	Name     string // without the directory
	Size     int64
	Modified time.Time
}

// file is a local path or an S3 key. Store documents the methods.
type file interface {
	size(ctx context.Context) (int64, error)
	copyRange(ctx context.Context, size, offset, length int64, w io.Writer) error
	list(ctx context.Context, prefix, after string) ([]Entry, error)
	write(ctx context.Context, content *io.SectionReader, exclusive bool) error
	remove(ctx context.Context) error
}

func (s *Store) file(ctx context.Context, location string) (file, error) {
	p, err := parse(location)
	switch {
	case err != nil:
		return nil, err
	case p.bucket == "" && os.Getenv(connector.EgressEnv) != "":
		return nil, connector.Invalid("copy the table to S3, or run the pipeline locally", "%s is a local path, which a cluster cannot access", p.path)
	case p.bucket == "":
		return localFile(p.path), nil
	}
	var grant s3client.Grant
	if s.GrantFor != nil {
		if grant, err = s.GrantFor(ctx, location); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients[grant.ID] == nil {
		if s.clients[grant.ID], err = s3client.NewGranted(ctx, s.options, p.bucket, s.auth, grant); err != nil {
			return nil, err
		}
	}
	return &object{s.clients[grant.ID], p.bucket, p.path}, nil
}

// Size returns the size of a file.
func (s *Store) Size(ctx context.Context, location string) (int64, error) {
	f, err := s.file(ctx, location)
	if err != nil {
		return 0, err
	}
	return f.size(ctx)
}

// CopyRange writes length bytes of a file to w, starting at offset. A negative length reads to the end. It fails if the
// file does not have the given size.
func (s *Store) CopyRange(ctx context.Context, location string, size, offset, length int64, w io.Writer) error {
	f, err := s.file(ctx, location)
	if err != nil {
		return err
	}
	if length < 0 {
		length = size - offset
	}
	if offset < 0 || length < 0 || length > size-offset {
		return connector.Invalid(restoreHint, "cannot read %d bytes of %s at offset %d: its size is %d", length, location, offset, size)
	}
	return f.copyRange(ctx, size, offset, length, w)
}

const restoreHint = "the file is incomplete or was overwritten; restore it"

func errSize(location string, size, want int64) error {
	return connector.Invalid(restoreHint, "%s has %d bytes, but the table's metadata says %d", location, size, want)
}

// ReadFile returns the content of a file.
func (s *Store) ReadFile(ctx context.Context, location string) ([]byte, error) {
	size, err := s.Size(ctx, location)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = s.CopyRange(ctx, location, size, 0, size, &b)
	return b.Bytes(), err
}

// Open returns a reader for a file, which needs no closing. Each read is one request.
func (s *Store) Open(ctx context.Context, location string) (*io.SectionReader, error) {
	size, err := s.Size(ctx, location)
	if err != nil {
		return nil, err
	}
	return s.reader(ctx, location, size), nil
}

func (s *Store) reader(ctx context.Context, location string, size int64) *io.SectionReader {
	return io.NewSectionReader(readerAt(func(p []byte, offset int64) (int, error) {
		b := bytes.NewBuffer(p[:0:len(p)])
		err := s.CopyRange(ctx, location, size, offset, int64(len(p)), struct{ io.Writer }{b}) // Buffer.ReadFrom would reallocate
		return b.Len(), err
	}), 0, size)
}

type readerAt func(p []byte, offset int64) (int, error)

// ReadAt implements io.ReaderAt.
func (f readerAt) ReadAt(p []byte, offset int64) (int, error) { return f(p, offset) }

// List returns the files directly in a directory whose names sort after the given name, in that order. A missing
// directory is empty.
func (s *Store) List(ctx context.Context, dir, after string) ([]Entry, error) {
	f, err := s.file(ctx, dir)
	if err != nil {
		return nil, err
	}
	return f.list(ctx, "", after)
}

// ListPrefix is like List, for the files whose names start with a prefix. They include unfinished local files.
func (s *Store) ListPrefix(ctx context.Context, dir, prefix string) ([]Entry, error) {
	f, err := s.file(ctx, dir)
	if err != nil {
		return nil, err
	}
	return f.list(ctx, prefix, "")
}

// Write creates or replaces a file atomically and durably, together with its directories. S3 accepts at most 5 GiB.
func (s *Store) Write(ctx context.Context, location string, content *io.SectionReader) error {
	f, err := s.file(ctx, location)
	if err != nil {
		return err
	}
	return f.write(ctx, content, false)
}

// Create is like Write, but fails with fs.ErrExist if the file exists. In S3, the existing file may be this call's own,
// if a response was lost, and the guarantee holds only if the server honours If-None-Match.
func (s *Store) Create(ctx context.Context, location string, content *io.SectionReader) error {
	f, err := s.file(ctx, location)
	if err != nil {
		return err
	}
	return f.write(ctx, content, true)
}

// Remove deletes a file, if it exists.
func (s *Store) Remove(ctx context.Context, location string) error {
	f, err := s.file(ctx, location)
	if err != nil {
		return err
	}
	return f.remove(ctx)
}
