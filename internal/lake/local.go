package lake

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/fsx"
)

// localFile is an absolute path.
type localFile string

func (l localFile) size(context.Context) (int64, error) {
	info, err := os.Stat(string(l))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (l localFile) copyRange(_ context.Context, size, offset, length int64, w io.Writer) error {
	f, err := os.Open(string(l))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() != size {
		return errSize(string(l), info.Size(), size)
	}
	_, err = io.CopyN(w, io.NewSectionReader(f, offset, length), length)
	return err
}

func (l localFile) list(_ context.Context, prefix, after string) (entries []Entry, err error) {
	all, err := os.ReadDir(string(l))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range all {
		if e.Name() <= after || !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		switch info, err := os.Stat(filepath.Join(string(l), e.Name())); {
		case errors.Is(err, fs.ErrNotExist): // a writer's temporary file
		case err != nil:
			return nil, err
		case !info.IsDir():
			entries = append(entries, Entry{e.Name(), info.Size(), info.ModTime()})
		}
	}
	return entries, nil
}

func (l localFile) write(ctx context.Context, content *io.SectionReader, exclusive bool) error {
	dir := filepath.Dir(string(l))
	if err := makeDirs(dir); err != nil {
		return err
	}
	temp := string(l) + "." + rand.Text() + ".tmp" // The clean-up after a killed writer finds it by the same prefix.
	f, err := os.Create(temp)
	if err != nil {
		return err
	}
	publish := os.Rename
	if exclusive {
		publish = os.Link
	}
	_, err = io.Copy(f, io.NewSectionReader(content, 0, content.Size()))
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = publish(temp, string(l))
	}
	return errors.Join(err, localFile(temp).remove(ctx), fsx.SyncDir(dir))
}

// makeDirs is like os.MkdirAll, but the new directories survive a power cut.
func makeDirs(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDirs(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return fsx.SyncDir(filepath.Dir(dir))
}

func (l localFile) remove(context.Context) error {
	if err := os.Remove(string(l)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
