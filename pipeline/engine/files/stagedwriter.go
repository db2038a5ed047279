package files

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// filesPerWriter is the range of file numbers that each writer of a sink has.
const filesPerWriter = 10_000

// StagedWriter writes complete files to a staged sink. Its Write method accepts the output of the sink's encoder.
// The caller must call Finish or Discard.
type StagedWriter struct {
	fileGrouper
	sink     *StagedSink
	uploader *uploader
	ordinal  int
	copy     *fragmentEmitter // may be nil

	uri     string // of the current file, without its number
	files   int    // number of files with that URI so far
	content *chunkCutter
	file    io.WriteCloser // encodes records into content; nil between files
}

// NewWriter returns a writer. ordinal distinguishes the writers of a sink with numbered files, and orders their files.
func (s *StagedSink) NewWriter(ctx context.Context, ordinal int) *StagedWriter {
	w := &StagedWriter{sink: s, uploader: newUploader(ctx, s), ordinal: ordinal}
	w.fileGrouper = s.newGrouper(w)
	return w
}

func (w *StagedWriter) writerFor(uri string, _ int) (io.Writer, error) {
	if w.uploader.ctx.Err() != nil {
		return nil, context.Cause(w.uploader.ctx)
	}
	if w.file != nil && (uri != w.uri || w.sink.Block.HasIndependentFiles() && w.content.size >= w.sink.fileBytes()) {
		if err := w.endFile(); err != nil {
			return nil, err
		}
	}
	if w.file == nil {
		if err := w.startFile(uri); err != nil {
			return nil, err
		}
	}
	return w.file, nil
}

func (w *StagedWriter) startFile(uri string) (err error) {
	if uri != w.uri {
		w.uri, w.files = uri, 0
	}
	if w.sink.Block.HasIndependentFiles() && !w.sink.Block.IsStagedTable() {
		if uri, err = numberedURI(uri, w.ordinal, w.files); err != nil {
			return err
		}
	}
	w.files++
	w.content = &chunkCutter{to: w.uploader, uri: uri, copy: w.copy}
	enc := w.sink.contentEncoder()
	if w.file, err = newContentWriter(w.sink.Block, enc, w.content); err != nil {
		return err
	}
	_, err = w.file.Write(enc.header())
	return err
}

// numberedURI replaces the last plan.FileNumber in a URI. An earlier one would be part of a value.
func numberedURI(uri string, ordinal, file int) (string, error) {
	number := fmt.Sprintf("%0*d", connector.FileNumberDigits, ordinal*filesPerWriter+file)
	if file >= filesPerWriter || len(number) > connector.FileNumberDigits {
		return "", errs.E(errs.Invalid, "stage output", "%s has too many files", uri).WithHint("partition the sink by a column")
	}
	prefix, suffix, _ := strings.CutLast(uri, plan.FileNumber)
	return prefix + number + suffix, nil
}

func (w *StagedWriter) endFile() error {
	file := w.file
	w.file = nil
	if err := file.Close(); err != nil {
		return err
	}
	return w.content.cut()
}

// Finish ends the last file, and waits until all chunks are staged. If isOnly is true, the sink has no other writer,
// so it gets a file even without rows, unless its file names depend on rows.
func (w *StagedWriter) Finish(isOnly bool) (Staged, error) {
	err := w.flush()
	if err == nil && isOnly && w.files == 0 && len(w.sink.Block.Files) == 0 {
		err = w.startFile(w.sink.URI)
	}
	if err == nil && w.file != nil {
		err = w.endFile()
	}
	if err != nil {
		w.Discard()
		return Staged{}, err
	}
	return w.uploader.finish()
}

// Discard releases the writer. What it has staged stays until the run commits or aborts.
func (w *StagedWriter) Discard() {
	w.uploader.cancel()
	if w.file != nil {
		_ = w.file.Close() // waits for the encoder to finish
		w.file = nil
	}
	w.uploader.discard()
	w.discard()
}
