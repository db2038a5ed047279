package local

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/filelist"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/sdk/connector"
)

// partitionedSink writes one file for each value, and then deletes the files of its previous run whose values are gone.
type partitionedSink struct {
	files.MultiFileSink
	listPath string
	// keepsOtherDates is set by Prepare if the files of earlier runs will stay.
	keepsOtherDates bool
}

// fileOwner describes the run. Runs with other parameters or inputs are expected to write other values, so they keep
// each other's files.
func (l *localRun) fileOwner() (string, error) {
	dir, err := filepath.Abs(l.dir)
	if err != nil {
		return "", files.WrapError("find the pipeline's directory", err)
	}
	return fmt.Sprintf("%q", []any{dir, l.plan.Name, l.opt.Identity, l.params, l.opt.Inputs}), nil
}

func (l *localRun) newPartitionedSink(b *plan.Block, mode os.FileMode, owner string) (*partitionedSink, error) {
	root, err := files.RootOf(b, l.dir, l.params)
	if err != nil {
		return nil, err
	}
	list, err := filepath.Abs(filepath.Join(root.Common(), fmt.Sprintf("%s%.8x", filelist.Prefix, sha256.Sum256([]byte(owner+b.URI)))))
	if err != nil {
		return nil, files.WrapError(opRemoveStale, err)
	}
	return &partitionedSink{MultiFileSink: files.MultiFileSink{ArchiveRoot: root, Mode: mode}, listPath: list}, nil
}

const opRemoveStale = "remove the files of the previous run"

// Prepare implements files.Sink.
func (s *partitionedSink) Prepare(ctx context.Context) (files.Token, error) {
	token, err := s.MultiFileSink.Prepare(ctx)
	if err != nil {
		return "", err
	}
	dir, names := s.writtenFiles()
	s.keepsOtherDates, err = s.directory(ctx, dir).KeepsOtherDates(names)
	if corrupt, ok := errors.AsType[*connector.Error](err); ok {
		return "", errs.E(errs.Corrupt, opRemoveStale, "%w", err).WithHint("%s", corrupt.Hint)
	} else if err != nil {
		return "", files.WrapError(opRemoveStale, err)
	}
	return token, nil
}

// writtenFiles returns the list's directory, and the names of the run's files relative to it.
func (s *partitionedSink) writtenFiles() (dir string, names []string) {
	dir = files.ResolveLinks(filepath.Dir(s.listPath))
	for _, path := range s.Targets() {
		if name, err := filepath.Rel(dir, path); err == nil {
			names = append(names, name)
		}
	}
	return dir, names
}

// Commit implements files.Sink.
func (s *partitionedSink) Commit(ctx context.Context, t files.Token) error {
	if err := s.MultiFileSink.Commit(ctx, t); err != nil {
		return err
	}
	dir, names := s.writtenFiles()
	if err := s.directory(ctx, dir).Replace(ctx, "", names); err != nil {
		return files.WrapError(opRemoveStale, err)
	}
	return nil
}

func (s *partitionedSink) directory(ctx context.Context, dir string) filelist.Directory {
	return filelist.Directory{
		List: s.listPath,
		ReadList: func() ([]byte, error) {
			text, err := os.ReadFile(s.listPath)
			return text, unlessMissing(err)
		},
		WriteList: func(text []byte) error {
			return files.WriteFile(ctx, s.listPath, s.Mode, func(w io.Writer) error {
				_, err := w.Write(text)
				return err
			})
		},
		Version: func(name string) (string, error) {
			info, err := os.Lstat(filepath.Join(dir, name))
			if err != nil {
				return "", unlessMissing(err)
			}
			return fmt.Sprint(info.Size(), info.ModTime().UnixNano()), nil
		},
		Remove: func(name string) error {
			err := os.Remove(filepath.Join(dir, name))
			parent := filepath.Dir(name)
			for parent != "." && unix.Rmdir(filepath.Join(dir, parent)) == nil { // It fails at the first directory that has other files.
				parent = filepath.Dir(parent)
			}
			return unlessMissing(err)
		},
	}
}

func unlessMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
