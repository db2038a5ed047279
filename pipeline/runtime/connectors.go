package runtime

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/format/csv"
)

// How long a slice goes on trying to publish. Then it ends, and the next one gets secrets and
// rules as they are by then.
const (
	publishRetry = 2 * time.Second
	publishFor   = time.Minute
)

// connectors serves the blocks of the slice that have a connector.
func (s *slice) connectors() *connect.Outside {
	o := &connect.Outside{Plan: s.plan, Secrets: make(map[string]string, len(s.spec.Auth)), Log: os.Stderr}
	for path, value := range s.spec.Auth {
		o.Secrets[path] = string(value)
	}
	if s.spec.Egress != 0 && !s.stepsConnect {
		o.Egress = os.NewFile(uintptr(s.spec.Egress), "egress")
	}
	return o
}

// openOutside adds the sources that a connector reads.
func (s *slice) openOutside(job *engine.Job, o *connect.Outside, env *engine.Env) error {
	for _, in := range s.spec.Inputs {
		if !in.Listing {
			continue
		}
		f, err := inheritFile(in.FD, in.Block)
		if err != nil {
			return err
		}
		if err := errors.Join(o.Listed(s.plan.Find(in.Block), f), f.Close()); err != nil {
			return &engine.BlockError{Block: in.Block, Err: err}
		}
	}
	at := slices.IndexFunc(s.plan.Slices, func(sl plan.Slice) bool { return sl.Name == s.spec.Slice })
	if at < 0 {
		return nil // the engine says so
	}
	for _, name := range s.plan.Slices[at].Blocks {
		b := s.plan.Find(name)
		if b.Kind != plan.KindSource || b.Outside == nil || job.Inputs[name] != nil {
			continue
		}
		uri, err := env.Expand(b.URI)
		if err != nil {
			return err
		}
		if job.Inputs[name], err = o.Source(b, uri); err != nil {
			return &engine.BlockError{Block: name, Err: err}
		}
	}
	return nil
}

// list writes what there is to read of a source into the slice's output. There is no list of a file that was given
// instead of the source.
func (s *slice) list(ctx context.Context, o *connect.Outside, env *engine.Env) (*slicechan.Done, error) {
	b := s.plan.Find(s.spec.List)
	if b == nil || len(s.spec.Outputs) != 1 {
		return nil, errs.E(errs.Internal, "list source", "source %q has %d outputs", s.spec.List, len(s.spec.Outputs))
	}
	uri, err := env.Expand(b.URI)
	if err != nil {
		return nil, err
	}
	f, err := inheritFile(s.spec.Outputs[0].FD, b.Name)
	if err != nil {
		return nil, err
	}
	var last io.Reader
	given := false
	for _, in := range s.spec.Inputs {
		before, err := inheritFile(in.FD, in.Block)
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		defer before.Close()
		if given = !in.Listing; in.Listing {
			last = before
		}
	}
	var text bytes.Buffer
	if !given {
		if err := o.List(ctx, b, uri, last, &text); err != nil {
			return nil, errors.Join(&engine.BlockError{Block: b.Name, Err: err}, f.Close())
		}
	}
	_, err = f.Write(text.Bytes())
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, &engine.BlockError{Block: b.Name, Err: errs.E(errs.Exhausted, "list source", "%w", err)}
	}
	digest := sha256.Sum256(text.Bytes())
	return &slicechan.Done{Parts: []slicechan.Part{{Block: b.Name, Bytes: int64(text.Len()), Digest: "sha256:" + hex.EncodeToString(digest[:])}}}, nil
}

// publish makes the output of a sink visible. The run has succeeded and cannot be undone, so what fails is
// tried again. While the run goes on there is no output yet: then it checks whether the sink would take one.
func (s *slice) publish(ctx context.Context, o *connect.Outside, env *engine.Env) (*slicechan.Done, error) {
	b := s.plan.Find(s.spec.Publish)
	if b == nil {
		return nil, errs.E(errs.Internal, "publish", "the plan has no sink %q", s.spec.Publish)
	}
	uri, err := env.Expand(b.URI)
	if err != nil {
		return nil, err
	}
	if len(s.spec.Inputs) == 0 {
		if err := o.Check(ctx, b, uri); err != nil {
			return nil, &engine.BlockError{Block: b.Name, Err: err}
		}
		return &slicechan.Done{}, nil
	}
	parts, err := s.parts(b)
	defer func() {
		for _, p := range parts {
			p.File.Close()
		}
	}()
	if err != nil {
		return nil, err
	}
	id := s.spec.Run + "/" + b.Name
	for end := time.Now().Add(s.scale(publishFor)); ; {
		refused, err := o.Publish(ctx, b, uri, id, parts)
		if err == nil {
			return s.refused(&engine.Refusal{Plan: s.plan, Sink: b, Parts: parts, Rows: refused})
		}
		s.log.Warn("not published yet", "sink", b.Name, "error", err)
		if time.Now().After(end) {
			return nil, &engine.BlockError{Block: b.Name, Err: err}
		}
		for _, p := range parts {
			if _, serr := p.File.Seek(0, io.SeekStart); serr != nil {
				return nil, errors.Join(err, serr)
			}
		}
		select {
		case <-time.After(s.scale(publishRetry)):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// refused makes the last word of a publication: what the other system refused goes to the sink's dead letter, if it has
// one.
func (s *slice) refused(r *engine.Refusal) (*slicechan.Done, error) {
	counts := map[string]engine.Count{r.Sink.Name: r.Count()}
	done := &slicechan.Done{}
	for _, out := range s.spec.Outputs {
		sealer, err := s.rowSealer()
		if err != nil {
			return nil, err
		}
		f, err := inheritFile(out.FD, out.Block)
		if err != nil {
			return nil, err
		}
		sum := sha256.New()
		count, err := r.Write(io.MultiWriter(f, sum), sealer)
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, &engine.BlockError{Block: out.Block, Err: err}
		}
		counts[out.Block] = count
		done.Parts = append(done.Parts, slicechan.Part{Block: out.Block, Rows: count.Out, Bytes: count.Bytes, Digest: "sha256:" + hex.EncodeToString(sum.Sum(nil))})
	}
	done.Counts = wireCounts(counts, nil)
	return done, nil
}

// parts are the files of a sink's output, in order.
func (s *slice) parts(b *plan.Block) ([]engine.Published, error) {
	var out []engine.Published
	for _, in := range s.spec.Inputs {
		f, err := inheritFile(in.FD, in.Block)
		if err != nil {
			return out, err
		}
		p := engine.Published{File: f, Rows: in.Rows, Size: in.Size}
		if b.Format == csv.Def.Name && len(s.spec.Inputs) > 1 {
			if p.Header, err = headerOf(f); err != nil {
				return append(out, p), errs.E(errs.Corrupt, "publish", "%s: %w", in.Block, err)
			}
		}
		out = append(out, p)
	}
	return out, nil
}

// headerOf is how many bytes the names of the columns take in a CSV file.
func headerOf(f io.ReaderAt) (int64, error) {
	head := make([]byte, 1<<20)
	n, err := f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	end := csv.FirstRecord(head[:n])
	if end < 0 {
		return 0, errors.New("the header has no end")
	}
	return int64(end), nil
}
