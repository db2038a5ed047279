package pipeline

import (
	"context"
	"errors"
	"fmt"
	"os"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/filearchive"
	"github.com/runink/runink/internal/plan"
)

// openInput returns the one file in which a slice receives an input, and its size.
func (t pipelineSlice) openInput(ctx context.Context, in *apiv1.InputFile) (*os.File, int64, error) {
	files, err := t.filesOf(ctx, in)
	if err != nil {
		return nil, 0, err
	}
	if len(files) != 1 {
		return t.archive(ctx, in.Block, files)
	}
	if err := t.roomFor(in.Block, files[0].Size); err != nil {
		return nil, 0, err
	}
	f, err := t.runner.Cache.Open(ctx, files[0].Digest, t.fetch)
	return f, files[0].Size, err
}

func (t pipelineSlice) filesOf(ctx context.Context, in *apiv1.InputFile) ([]*apiv1.TableFile, error) {
	if !in.Table {
		return []*apiv1.TableFile{{Digest: in.Digest, Size: in.Size}}, nil
	}
	run, _, _ := t.Key()
	if in.Uri == plan.AnnotationsURI {
		return t.annotationFiles(ctx, run)
	}
	var resp *apiv1.TableFilesResponse
	err := t.RetryWhilePlaced(ctx, "list the files of "+in.Uri, func(ctx context.Context) (err error) {
		resp, err = apiv1.NewTableServiceClient(t.node.API()).Files(ctx, &apiv1.TableFilesRequest{Run: run, Block: in.Block})
		return err
	})
	return resp.GetFiles(), err
}

func (t pipelineSlice) annotationFiles(ctx context.Context, run string) ([]*apiv1.TableFile, error) {
	var snapshot *apiv1.AnnotationSnapshot
	err := t.RetryWhilePlaced(ctx, "take a snapshot of the annotations", func(ctx context.Context) (err error) {
		snapshot, err = apiv1.NewAnnotationServiceClient(t.node.API()).Snapshot(ctx, &apiv1.AnnotationSnapshotRequest{Run: run})
		return err
	})
	if err != nil || snapshot.Size == 0 { // An empty file would be an error, but a table may have no files.
		return nil, err
	}
	return []*apiv1.TableFile{{Digest: snapshot.Digest, Size: snapshot.Size}}, nil
}

// archive copies the files of a table into an unlinked archive, because a slice can inherit only a few descriptors.
func (t pipelineSlice) archive(ctx context.Context, block string, files []*apiv1.TableFile) (*os.File, int64, error) {
	op := "fetch input " + block
	var size int64
	for _, file := range files {
		size += file.Size
	}
	if err := t.roomFor(block, 2*size); err != nil { // The cache has the files too.
		return nil, 0, err
	}
	f, err := os.CreateTemp(t.Dir(), "input-")
	if err != nil {
		return nil, 0, errs.Wrap(op, err)
	}
	var info os.FileInfo
	if err = os.Remove(f.Name()); err == nil {
		err = t.writeArchive(ctx, f, files)
	}
	if err == nil {
		info, err = f.Stat()
	}
	if err != nil {
		return nil, 0, errs.Join(errs.WrapAs(errs.Exhausted, op, err), f.Close())
	}
	return f, info.Size(), nil
}

func (t pipelineSlice) writeArchive(ctx context.Context, out *os.File, files []*apiv1.TableFile) error {
	archive, err := filearchive.NewWriter(out)
	if err != nil {
		return err
	}
	for i, file := range files {
		f, err := t.runner.Cache.Open(ctx, file.Digest, t.fetch)
		if err != nil {
			return err
		}
		if err := errors.Join(archive.Add(fmt.Sprintf("%05d.parquet", i+1), file.Size, f), f.Close()); err != nil {
			return err
		}
	}
	return archive.Close()
}
