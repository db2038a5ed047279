package local

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/sdk/connector"
)

// Connectors reads and writes external systems for one run. Package connect implements it with connectors.
type Connectors interface {
	// Source returns the Source for a source block. The parameters in uri are already expanded.
	Source(b *plan.Block, uri string) (files.Source, error)
	// Check is called before the run starts, and reports any problem that would prevent a sink from being published.
	Check(ctx context.Context, b *plan.Block, uri string) error
	// Publish atomically makes the parts of a sink's output visible. If the external system rejects some rows,
	// Publish skips them and returns them in order. If the sink is set to fail on errors, a rejected row is an error
	// instead. The call may be repeated with the same id. The output of a sink with Files is a single part, an
	// archive.
	Publish(ctx context.Context, b *plan.Block, uri, id string, parts []files.PartFile) ([]connector.Refused, error)
	// Stage passes chunks to a staged sink, and is safe for concurrent use. The only part that Publish then receives is
	// the manifest of their receipts.
	Stage(ctx context.Context, b *plan.Block, uri, id string, chunks []connector.Chunk) ([]connector.Receipt, error)
	// Abort discards what has been staged. It must not be called while a Publish may still take effect.
	Abort(ctx context.Context, b *plan.Block, uri, id string) error
	// BeginPublish starts publishing a file that the run is still writing. To complete the publication, call the returned
	// function with the finished file.
	BeginPublish(ctx context.Context, b *plan.Block, uri, id string, f *os.File) (func(files.PartFile) ([]connector.Refused, error), error)
	// Target returns the Target for a sink of a streaming run.
	Target(b *plan.Block) streaming.Target
}

// connectorSink buffers an output, or the manifest of a staged sink, in a temporary file until a connector publishes it.
type connectorSink struct {
	files.FileSink
	connectors Connectors
	plan       *plan.Plan
	block      *plan.Block
	uri        string
	id         string
	rows       int64
	// needsAbort is true from the first call of stageChunks until the commit begins.
	needsAbort atomic.Bool
	// finishEarly completes the publication begun by startEarlyPublish. It is nil if there is no early publication.
	finishEarly func(files.PartFile) ([]connector.Refused, error)
	cancelEarly context.CancelFunc // cancels the early publication, in any state
	// openDLQ opens the sink's dead letter file, which is prepared but not yet committed.
	openDLQ func() (io.WriteCloser, error)
	// The counts of rejected rows to add to the sink and to its dlq.
	refused, deadLetters engine.Count
}

func newConnectorSink(connectors Connectors, p *plan.Plan, b *plan.Block, uri, dir string) *connectorSink {
	if dir == "" {
		dir = os.TempDir()
	}
	id := "local-" + rand.Text()
	return &connectorSink{FileSink: files.FileSink{Path: filepath.Join(dir, "runink-"+id), Mode: 0o600, Temporary: true}, connectors: connectors, plan: p, block: b, uri: uri, id: id}
}

// stageChunks is the files.StageFunc of the run.
func (l *localRun) stageChunks(ctx context.Context, b *plan.Block, chunks []connector.Chunk) ([]connector.Receipt, error) {
	s := l.sinks[b.Name].(*connectorSink)
	s.needsAbort.Store(true)
	return s.connectors.Stage(ctx, s.block, s.uri, s.id, chunks)
}

// Commit implements Sink.
func (s *connectorSink) Commit(ctx context.Context, t files.Token) error {
	f, err := os.Open(string(t))
	if err != nil {
		return files.WrapError("publish output", err)
	}
	s.needsAbort.Store(false) // If the commit fails, it may still have taken effect.
	info, err := f.Stat()
	if err == nil {
		err = s.publish(ctx, []files.PartFile{{File: f, Rows: s.rows, Size: info.Size(), IsManifest: s.block.IsOnlyStaged()}})
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return &errs.Error{Kind: errs.KindOf(err), Op: "publish " + s.block.Name + " to " + s.uri, Hint: errs.HintOf(err), Err: err}
	}
	return s.Abort(ctx)
}

func (s *connectorSink) publish(ctx context.Context, parts []files.PartFile) error {
	rows, err := s.sendToConnector(ctx, parts)
	if err != nil || len(rows) == 0 {
		return err
	}
	r := files.Refusal{Plan: s.plan, Sink: s.block, Parts: parts, Rows: rows}
	s.refused = engine.CountOf(r.Count())
	if s.openDLQ == nil {
		return nil
	}
	w, err := s.openDLQ()
	if err != nil {
		return err
	}
	written, err := r.Write(w, nil)
	s.deadLetters = engine.CountOf(written)
	return errors.Join(err, w.Close())
}

// sendToConnector passes the rows to the connector. If the early publication failed with a possibly transient error,
// such as a broken connection, it publishes again from the start.
func (s *connectorSink) sendToConnector(ctx context.Context, parts []files.PartFile) ([]connector.Refused, error) {
	if s.finishEarly != nil {
		rows, err := s.finishEarly(parts[0])
		if err == nil || ctx.Err() != nil || errors.Is(err, errs.Invalid) {
			return rows, err
		}
	}
	return s.connectors.Publish(ctx, s.block, s.uri, s.id, parts)
}

// startEarlyPublish lets the connector load rows while the run is still in progress.
func (s *connectorSink) startEarlyPublish(ctx context.Context) error {
	f, err := os.Open(s.StagedFiles()[0])
	if err != nil {
		return files.WrapError("publish output", err)
	}
	ctx, s.cancelEarly = context.WithCancel(ctx)
	s.finishEarly, err = s.connectors.BeginPublish(ctx, s.block, s.uri, s.id, f)
	if err = errors.Join(err, f.Close()); err != nil {
		return &errs.Error{Kind: errs.KindOf(err), Op: "publish " + s.block.Name + " to " + s.uri, Hint: errs.HintOf(err), Err: err}
	}
	return nil
}

// Abort implements Sink.
func (s *connectorSink) Abort(ctx context.Context) error {
	if s.cancelEarly != nil {
		s.cancelEarly()
	}
	err := s.FileSink.Abort(ctx)
	if s.needsAbort.Swap(false) {
		err = errors.Join(err, errs.Wrap("discard the staged output of "+s.block.Name, s.connectors.Abort(ctx, s.block, s.uri, s.id)))
	}
	return err
}

func (s *connectorSink) Targets() []string { return nil }

// usesConnector reports whether a connector reads or writes the block. A source uses no connector if inputs
// overrides it with a file.
func usesConnector(b *plan.Block, inputs map[string]string) bool {
	_, overridden := inputs[b.Name]
	return b.Connector != nil && (b.Kind != plan.KindSource || !overridden)
}
