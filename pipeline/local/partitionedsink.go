package local

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
)

// partitionedSink writes one file for each value, and then deletes the files of its previous run whose values are gone. A hidden
// file beside them lists its files. Runs with other parameters or inputs have their own lists, because they are expected to
// write other values.
type partitionedSink struct {
	files.MultiFileSink
	listPath string
	earlier  map[string]fileStamp // by path from the list's directory; set by Prepare
}

// fileStamp tells the sink's file from one that somebody else has put in its place.
type fileStamp struct {
	Size     int64 `json:"size"`
	Modified int64 `json:"modified"` // in Unix nanoseconds
}

func stampOf(info os.FileInfo) fileStamp { return fileStamp{info.Size(), info.ModTime().UnixNano()} }

func (l *localRun) newPartitionedSink(b *plan.Block, mode os.FileMode) (*partitionedSink, error) {
	root, err := files.RootOf(b, l.dir, l.params)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(l.dir)
	if err != nil {
		return nil, files.WrapError("find the pipeline's directory", err)
	}
	owner := fmt.Appendf(nil, "%q", []any{dir, l.plan.Name, l.opt.Identity, b.URI, l.params, l.opt.Inputs})
	list := filepath.Join(root.Common(), fmt.Sprintf(".runink-files-%.8x", sha256.Sum256(owner)))
	return &partitionedSink{MultiFileSink: files.MultiFileSink{ArchiveRoot: root, Mode: mode}, listPath: list}, nil
}

const opRemoveStale = "remove the files of the previous run"

// Prepare implements files.Sink.
func (s *partitionedSink) Prepare(ctx context.Context) (files.Token, error) {
	text, err := os.ReadFile(s.listPath)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", files.WrapError(opRemoveStale, err)
	}
	if err == nil && json.Unmarshal(text, &s.earlier) != nil {
		return "", errs.E(errs.Corrupt, opRemoveStale, "%s is not a list of files", s.listPath).WithHint("delete it, and the outdated files beside it")
	}
	return s.MultiFileSink.Prepare(ctx)
}

// Commit implements files.Sink.
func (s *partitionedSink) Commit(ctx context.Context, t files.Token) error {
	if err := s.MultiFileSink.Commit(ctx, t); err != nil {
		return err
	}
	dir, err := filepath.Abs(filepath.Dir(s.listPath))
	if err != nil {
		return files.WrapError(opRemoveStale, err)
	}
	dir = files.ResolveLinks(dir)
	written, err := stampsBelow(dir, s.Targets())
	for _, name := range slices.Sorted(maps.Keys(s.earlier)) {
		if _, isCurrent := written[name]; !isCurrent && err == nil && filepath.IsLocal(name) {
			err = removeUnchanged(dir, name, s.earlier[name])
		}
	}
	if err != nil {
		return files.WrapError(opRemoveStale, err)
	}
	if len(written)+len(s.earlier) == 0 {
		return nil
	}
	return files.WriteFile(ctx, s.listPath, s.Mode, func(w io.Writer) error { return json.NewEncoder(w).Encode(written) })
}

// stampsBelow omits the files that links have led out of dir, which are never deleted.
func stampsBelow(dir string, paths []string) (map[string]fileStamp, error) {
	stamps := map[string]fileStamp{}
	for _, path := range paths {
		name, err := filepath.Rel(dir, path)
		if err != nil || !filepath.IsLocal(name) {
			continue
		}
		info, err := os.Lstat(path)
		if errors.Is(err, os.ErrNotExist) { // A consumer has already moved it.
			continue
		} else if err != nil {
			return nil, err
		}
		stamps[name] = stampOf(info)
	}
	return stamps, nil
}

func removeUnchanged(dir, name string, stamp fileStamp) error {
	info, err := os.Lstat(filepath.Join(dir, name))
	if errors.Is(err, os.ErrNotExist) || err == nil && stampOf(info) != stamp {
		return nil
	} else if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(dir, name)); err != nil {
		return err
	}
	parent := filepath.Dir(name)
	for parent != "." && unix.Rmdir(filepath.Join(dir, parent)) == nil { // It fails at the first directory that has other files.
		parent = filepath.Dir(parent)
	}
	return nil
}
