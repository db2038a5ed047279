package lake

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// Temporary is a file that only its writer reads.
type Temporary struct {
	*io.SectionReader
	Remove func(context.Context) error
}

// WriteTemporary stores content until the caller removes it. A local file is unlinked while it is still empty, so it
// disappears with the process. An object in S3 outlives a killed process.
func (s *Store) WriteTemporary(ctx context.Context, location string, content []byte) (Temporary, error) {
	f, err := s.file(ctx, location)
	if err != nil {
		return Temporary{}, err
	}
	if l, ok := f.(localFile); ok {
		return l.writeUnlinked(ctx, content)
	}
	size := int64(len(content))
	if err := f.write(ctx, io.NewSectionReader(bytes.NewReader(content), 0, size), false); err != nil {
		return Temporary{}, err
	}
	return Temporary{s.reader(ctx, location, size), f.remove}, nil
}

func (l localFile) writeUnlinked(ctx context.Context, content []byte) (Temporary, error) {
	if err := makeDirs(filepath.Dir(string(l))); err != nil {
		return Temporary{}, err
	}
	f, err := os.Create(string(l))
	if err != nil {
		return Temporary{}, err
	}
	if err = l.remove(ctx); err == nil {
		_, err = f.Write(content)
	}
	if err != nil {
		return Temporary{}, errors.Join(err, f.Close())
	}
	return Temporary{io.NewSectionReader(f, 0, int64(len(content))), func(context.Context) error { return f.Close() }}, nil
}
