package runtime

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/sdk/connector"
)

// A slice retries a failed publish request every publishRetryDelay for up to publishTimeout. It then exits, so that
// the slice's next attempt starts with the current secrets and rules.
const (
	publishRetryDelay = 2 * time.Second
	publishTimeout    = time.Minute
)

// connectors returns the object that runs connectors for the slice's sources and sinks.
func (s *slice) connectors(ctx context.Context) *connect.Connectors {
	o := &connect.Connectors{Plan: s.plan, Params: s.spec.Params, Scope: s.spec.Herd, Rereads: s.spec.Rereads, Secrets: make(map[string]string, len(s.spec.Auth)), Log: os.Stderr}
	o.Token = func(audience string) (string, error) { return s.tokens.get(ctx, audience) }
	for path, value := range s.spec.Auth {
		o.Secrets[path] = string(value)
	}
	if s.spec.Egress != 0 && !s.stepsUseEgress {
		o.Egress = os.NewFile(uintptr(s.spec.Egress), "egress")
	}
	return o
}

// setListings gives the connectors the listings that other slices have made.
func (s *slice) setListings(o *connect.Connectors) error {
	for _, in := range s.spec.Inputs {
		if !in.Listing {
			continue
		}
		f, err := inheritFile(in.FD, in.Block)
		if err != nil {
			return err
		}
		if err := errors.Join(o.SetListing(s.plan.Find(in.Block), f), f.Close()); err != nil {
			return &operator.BlockError{Block: in.Block, Err: err}
		}
	}
	return nil
}

// openConnectorSources adds the sources that are read through a connector to job.
func (s *slice) openConnectorSources(job *engine.Job, o *connect.Connectors) error {
	planned := s.plan.FindSlice(job.Slice)
	if planned == nil {
		return nil // the engine reports the unknown slice
	}
	for _, name := range planned.Blocks {
		b := s.plan.Find(name)
		if b.Kind != plan.KindSource || b.Connector == nil || job.Inputs[name] != nil {
			continue
		}
		var err error
		if job.Inputs[name], err = connectorSource(o, job.Env, b); err != nil {
			return err
		}
	}
	return nil
}

func connectorSource(o *connect.Connectors, env *engine.Env, b *plan.Block) (files.Source, error) {
	uri, err := env.URI(b)
	if err != nil {
		return nil, err
	}
	source, err := o.Source(b, uri)
	if err != nil {
		return nil, &operator.BlockError{Block: b.Name, Err: err}
	}
	return source, nil
}

// listSource writes the listing of a source's splits to the slice's output. The output stays empty if the run was
// given an input file in place of the source.
func (s *slice) listSource(ctx context.Context, o *connect.Connectors, env *engine.Env) (*slicechan.Done, error) {
	b := s.plan.Find(s.spec.List)
	if b == nil || len(s.spec.Outputs) != 1 {
		return nil, errs.E(errs.Internal, "list source", "source %q has %d outputs", s.spec.List, len(s.spec.Outputs))
	}
	uri, err := env.URI(b)
	if err != nil {
		return nil, err
	}
	f, err := inheritFile(s.spec.Outputs[0].FD, b.Name)
	if err != nil {
		return nil, err
	}
	var previousListing io.Reader
	overridden := false
	for _, in := range s.spec.Inputs {
		inputFile, err := inheritFile(in.FD, in.Block)
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		defer inputFile.Close()
		overridden = !in.Listing
		if in.Listing {
			previousListing = inputFile
		}
	}
	var text bytes.Buffer
	if !overridden {
		if err := o.List(ctx, b, uri, previousListing, &text); err != nil {
			return nil, errors.Join(&operator.BlockError{Block: b.Name, Err: err}, f.Close())
		}
	}
	_, err = f.Write(text.Bytes())
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, &operator.BlockError{Block: b.Name, Err: errs.E(errs.Exhausted, "list source", "%w", err)}
	}
	digest := sha256.Sum256(text.Bytes())
	done := &slicechan.Done{Parts: []slicechan.Part{{Block: b.Name, Bytes: int64(text.Len()), Digest: "sha256:" + hex.EncodeToString(digest[:])}}}
	if snapshot := o.Snapshot(b); snapshot != "" {
		done.Counts = map[string]slicechan.Count{b.Name: {Snapshot: snapshot}}
	}
	return done, nil
}

// publicationID returns the ID under which all processes and attempts of the run write a sink.
func (s *slice) publicationID(sink *plan.Block) string { return s.spec.Run + "/" + sink.Name }

// stageWith returns engine.Job.Stage.
func (s *slice) stageWith(o *connect.Connectors, env *engine.Env) files.StageFunc {
	leaveMemory := sync.OnceFunc(func() { s.leaveMemory(plan.ConnectorMemory + s.furtherConnectorsMemory()) })
	return func(ctx context.Context, sink *plan.Block, chunks []connector.Chunk) ([]connector.Receipt, error) {
		leaveMemory()
		uri, err := env.URI(sink)
		if err != nil {
			return nil, err
		}
		return o.Stage(ctx, sink, uri, s.publicationID(sink), chunks)
	}
}

// publish writes the output of a sink to the external system. The run has already succeeded and cannot be rolled
// back, so failures are retried. If the slice has no inputs, the run is still in progress and has no output yet.
// publish then only checks that the sink would accept rows.
func (s *slice) publish(ctx context.Context, o *connect.Connectors, env *engine.Env) (*slicechan.Done, error) {
	b := s.plan.Find(s.spec.Publish)
	if b == nil {
		return nil, errs.E(errs.Internal, "publish", "the plan has no sink %q", s.spec.Publish)
	}
	uri, err := env.URI(b)
	if err != nil {
		return nil, err
	}
	if s.spec.Abort && len(s.spec.Inputs) == 0 {
		if err := o.Abort(ctx, b, uri, s.publicationID(b)); err != nil {
			return nil, &operator.BlockError{Block: b.Name, Err: err}
		}
		return &slicechan.Done{}, nil
	}
	if len(s.spec.Inputs) == 0 {
		if err := o.Check(ctx, b, uri); err != nil {
			return nil, &operator.BlockError{Block: b.Name, Err: err}
		}
		return &slicechan.Done{}, nil
	}
	parts, err := s.openParts(b)
	defer func() {
		for _, p := range parts {
			p.File.Close()
		}
	}()
	if err != nil {
		return nil, err
	}
	id, owned := s.publicationID(b), b.OwnedBy(s.spec.Herd, s.spec.Params)
	for deadline := time.Now().Add(s.spec.TimeScale.Apply(publishTimeout)); ; {
		refused, err := o.Publish(ctx, owned, uri, id, parts)
		if err == nil && s.spec.Abort {
			err = s.discardUnused(ctx, o, b, uri)
		}
		if err == nil {
			return s.finishPublication(&files.Refusal{Plan: s.plan, Sink: b, Parts: parts, Rows: refused})
		}
		s.log.Warn("publication failed", "sink", b.Name, "error", err)
		needsCopy := b.KeepsCopy() && parts[0].IsManifest && errs.KindOf(err) == errs.Invalid // The next attempt receives it.
		isLost := parts[0].IsManifest && errs.KindOf(err) == errs.NotFound
		if needsCopy || isLost || time.Now().After(deadline) {
			return nil, &operator.BlockError{Block: b.Name, Err: err}
		}
		for _, p := range parts {
			if _, serr := p.File.Seek(0, io.SeekStart); serr != nil {
				return nil, errors.Join(err, serr)
			}
		}
		if retry.Sleep(ctx, s.spec.TimeScale.Apply(publishRetryDelay)) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// discardUnused removes what tasks have staged for a sink that has been published from its copy.
func (s *slice) discardUnused(ctx context.Context, o *connect.Connectors, b *plan.Block, uri string) error {
	err := o.Abort(ctx, b, uri, s.publicationID(b))
	if errs.KindOf(err) == errs.Invalid { // The rows are published, and no retry would help.
		s.log.Warn("cannot remove the files that tasks may have staged", "sink", b.Name, "error", err, "hint", errs.HintOf(err))
		return nil
	}
	return err
}

// finishPublication builds the Done message for a publication. It writes the rows that the external system rejected
// to the sink's dead-letter output, if there is one.
func (s *slice) finishPublication(r *files.Refusal) (*slicechan.Done, error) {
	counts := map[string]engine.Count{r.Sink.Name: engine.CountOf(r.Count())}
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
			return nil, &operator.BlockError{Block: out.Block, Err: err}
		}
		counts[out.Block] = engine.CountOf(count)
		done.Parts = append(done.Parts, slicechan.Part{Block: out.Block, Rows: count.Out, Bytes: count.Bytes, Digest: blobdir.Digest(sum)})
	}
	done.Counts = wireCounts(counts, nil)
	return done, nil
}

// openParts opens the files of a sink's output, in order.
func (s *slice) openParts(b *plan.Block) ([]files.PartFile, error) {
	var out []files.PartFile
	for _, in := range s.spec.Inputs {
		f, err := inheritFile(in.FD, in.Block)
		if err != nil {
			return out, err
		}
		p := files.PartFile{File: f, Rows: in.Rows, Size: in.Size, IsManifest: b.IsOnlyStaged() || in.Block == plan.ManifestOutput(b.Name)}
		if b.Format == csv.Def.Name && len(s.spec.Inputs) > 1 {
			if p.Header, err = csvHeaderSize(f); err != nil {
				return append(out, p), errs.E(errs.Corrupt, "publish", "%s: %w", in.Block, err)
			}
		}
		out = append(out, p)
	}
	return out, nil
}

// csvHeaderSize returns the size in bytes of a CSV file's header row.
func csvHeaderSize(f io.ReaderAt) (int64, error) {
	head := make([]byte, 1<<20)
	n, err := f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	end := csv.FirstRecord(head[:n])
	if end < 0 {
		return 0, errors.New("cannot find the end of the CSV header")
	}
	return int64(end), nil
}
