package pipeline

import (
	"context"
	"errors"
	"fmt"
	"os"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/filearchive"
)

// openInput returns the one file in which a slice receives an input, and its size.
func (t pipelineSlice) openInput(ctx context.Context, in *apiv1.InputFile) (*os.File, int64, error) {
	if err := t.roomFor(in.Block, in.Size); err != nil {
		return nil, 0, err
	}
	if len(in.Files) > 1 {
		return t.archive(ctx, in)
	}
	if len(in.Files) == 1 {
		in = in.Files[0]
	}
	f, err := t.runner.Cache.Open(ctx, in.Digest, t.fetch)
	return f, in.Size, err
}

// archive copies the files of a table into an unlinked archive, because a slice can inherit only a few descriptors.
func (t pipelineSlice) archive(ctx context.Context, in *apiv1.InputFile) (*os.File, int64, error) {
	op := "fetch input " + in.Block
	f, err := os.CreateTemp(t.Dir(), "input-")
	if err != nil {
		return nil, 0, errs.Wrap(op, err)
	}
	var info os.FileInfo
	if err = os.Remove(f.Name()); err == nil {
		err = t.writeArchive(ctx, f, in.Files)
	}
	if err == nil {
		info, err = f.Stat()
	}
	if err != nil {
		return nil, 0, errs.Join(errs.WrapAs(errs.Exhausted, op, err), f.Close())
	}
	return f, info.Size(), nil
}

func (t pipelineSlice) writeArchive(ctx context.Context, out *os.File, files []*apiv1.InputFile) error {
	archive, err := filearchive.NewWriter(out)
	if err != nil {
		return err
	}
	for i, file := range files {
		f, err := t.runner.Cache.Open(ctx, file.Digest, t.fetch)
		if err != nil {
			return err
		}
		if err := errors.Join(archive.Add(fmt.Sprintf("%04d.parquet", i+1), file.Size, f), f.Close()); err != nil {
			return err
		}
	}
	return archive.Close()
}
