package engine

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// Outside reads and writes what is not a file: package connect does it by connectors. It serves one run.
type Outside interface {
	// Source returns a source block's data. uri has the run's parameters.
	Source(b *plan.Block, uri string) (Source, error)
	// Check says before anything runs what would keep a sink from being published.
	Check(ctx context.Context, b *plan.Block, uri string) error
	// Publish makes the parts of a sink's output visible, all at once, but for the rows that the other system refuses: it
	// returns them, in order. If the sink fails on errors, they are one. It may be repeated with the same id.
	// The output of a sink with Files is one part, an archive.
	Publish(ctx context.Context, b *plan.Block, uri, id string, parts []Published) ([]connector.Refused, error)
	// Follow begins Publish with a file that the run still writes. The rest of it is the function that it returns, which
	// is told how the file has ended.
	Follow(ctx context.Context, b *plan.Block, uri, id string, f *os.File) (func(Published) ([]connector.Refused, error), error)
	// Target returns a sink of an endless run.
	Target(b *plan.Block) Target
}

// Published is a part of a sink's output, as a file.
type Published struct {
	File       *os.File
	Rows, Size int64
	Header     int64 // bytes at the start that each part has
}

// outsideSink keeps an output in a temporary file until it is published.
type outsideSink struct {
	FileSink
	to    Outside
	plan  *plan.Plan
	block *plan.Block
	uri   string
	id    string
	rows  int64
	// follow ends a publication that began with the run; nil: there is none.
	follow func(Published) ([]connector.Refused, error)
	stop   context.CancelFunc // ends it, whatever it does
	// letters opens the dead letter of the sink, which is prepared but not committed.
	letters func() (io.WriteCloser, error)
	// What the refused rows add to the counts of the sink and of its dead letter.
	refused, dead Count
}

func newOutsideSink(to Outside, p *plan.Plan, b *plan.Block, uri, dir string) *outsideSink {
	if dir == "" {
		dir = os.TempDir()
	}
	id := "local-" + rand.Text()
	return &outsideSink{FileSink: FileSink{Path: filepath.Join(dir, "runink-"+id), Mode: 0o600, Passing: true}, to: to, plan: p, block: b, uri: uri, id: id}
}

// Commit implements Sink.
func (s *outsideSink) Commit(ctx context.Context, t Token) error {
	f, err := os.Open(string(t))
	if err != nil {
		return fileError("publish output", err)
	}
	info, err := f.Stat()
	if err == nil {
		err = s.publish(ctx, []Published{{File: f, Rows: s.rows, Size: info.Size()}})
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return &errs.Error{Kind: errs.KindOf(err), Op: "publish " + s.block.Name + " to " + s.uri, Hint: errs.HintOf(err), Err: err}
	}
	return s.Abort(ctx)
}

func (s *outsideSink) publish(ctx context.Context, parts []Published) error {
	rows, err := s.take(ctx, parts)
	if err != nil || len(rows) == 0 {
		return err
	}
	r := Refusal{Plan: s.plan, Sink: s.block, Parts: parts, Rows: rows}
	s.refused = r.Count()
	if s.letters == nil {
		return nil
	}
	w, err := s.letters()
	if err != nil {
		return err
	}
	s.dead, err = r.Write(w, nil)
	return errors.Join(err, w.Close())
}

// take has the connector take the rows. If what began with the run has failed for a reason that may pass, such as a
// broken connection, it begins again.
func (s *outsideSink) take(ctx context.Context, parts []Published) ([]connector.Refused, error) {
	if s.follow != nil {
		rows, err := s.follow(parts[0])
		if err == nil || ctx.Err() != nil || errors.Is(err, errs.Invalid) {
			return rows, err
		}
	}
	return s.to.Publish(ctx, s.block, s.uri, s.id, parts)
}

// begin has the connector take rows while the run goes on.
func (s *outsideSink) begin(ctx context.Context) error {
	f, err := os.Open(s.parts[0].f.Name())
	if err != nil {
		return fileError("publish output", err)
	}
	ctx, s.stop = context.WithCancel(ctx)
	s.follow, err = s.to.Follow(ctx, s.block, s.uri, s.id, f)
	if err = errors.Join(err, f.Close()); err != nil {
		return &errs.Error{Kind: errs.KindOf(err), Op: "publish " + s.block.Name + " to " + s.uri, Hint: errs.HintOf(err), Err: err}
	}
	return nil
}

// Abort implements Sink.
func (s *outsideSink) Abort(ctx context.Context) error {
	if s.stop != nil {
		s.stop()
	}
	return s.FileSink.Abort(ctx)
}

func (s *outsideSink) targets() []string { return nil }

// served reports whether a connector reads or writes the block. The user can name a file for a source instead.
func served(b *plan.Block, inputs map[string]string) bool {
	_, given := inputs[b.Name]
	return b.Outside != nil && (b.Kind != plan.KindSource || !given)
}
