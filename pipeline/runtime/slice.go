package runtime

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	goruntime "runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/internal/seal"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/sdk"
)

// progressEvery is the shortest time between two reports.
const progressEvery = 250 * time.Millisecond

// connectTimeout is how long a slice waits for its peers, times the spec's scale. The
// region's own deadline, which the node enforces, is shorter or longer as it likes.
const connectTimeout = 2 * time.Minute

// Config is what Slice needs beside the channel.
type Config struct {
	// Load returns the plan, or the part of it that holds the slice if one is named, and the plan's builder.
	Load    func(slice string) (*plan.Plan, engine.Program, error)
	Network edge.Network                // nil where this program opens no edge between nodes
	Models  func(llm.Setup) llm.Session // nil where it asks no model
	Log     *slog.Logger
	// KeepLimits leaves GOMAXPROCS and the memory limit of the process alone, for tests
	// that run several slices in one.
	KeepLimits bool
}

// Slice runs the slice that the first message on conn describes and returns nil after its
// Done was acknowledged. Otherwise it has sent a Fail, and returns the reason after that
// was acknowledged. It closes conn.
func Slice(ctx context.Context, cfg Config, conn *slicechan.Conn) error {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	closeOnce := sync.OnceFunc(func() { _ = conn.Close() })
	release := context.AfterFunc(ctx, closeOnce) // until there is someone to tell
	spec, err := receiveSpec(conn)
	if !release() {
		return context.Cause(ctx)
	}
	defer closeOnce()
	if err != nil {
		return err
	}
	log := cfg.Log.With("run", spec.Run, "slice", spec.Slice, "epoch", spec.Epoch)

	out := newOutbox(conn)
	runCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if spec.Stream {
		out.link = newLink(conn, cancel)
	}
	stopped, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var wg sync.WaitGroup
	wg.Go(func() {
		out.listen(func(reason error) {
			stop(reason)
			cancel(reason)
		})
	})
	defer wg.Wait()
	defer closeOnce() // ends listen; runs before wg.Wait

	s := &slice{cfg: cfg, spec: spec, out: out, log: log}
	done, err := s.run(runCtx)
	if err == nil {
		err = fault.Hit("slice.before-done")
	}
	if err == nil {
		seq, serr := out.send(slicechan.Up{Done: done})
		if serr != nil {
			return errs.E(errs.Unavailable, "report done", "%w", serr)
		}
		// A Stop now is too late to undo anything: whether it counts is the leader's to say.
		return out.wait(ctx, seq)
	}
	f := failOf(err)
	log.Error("slice failed", "kind", f.Kind, "block", f.Block, "error", f.Message)
	seq, serr := out.send(slicechan.Up{Fail: f})
	// Only now may the peers feel it: the first of them that fails has the whole region stopped,
	// this slice in the middle of its last word perhaps.
	if s.edges != nil {
		s.edges.abort()
	}
	if serr == nil && stopped.Err() == nil {
		serr = out.wait(stopped, seq)
	}
	if serr != nil {
		log.Warn("failure was not acknowledged", "error", serr)
	}
	return err
}

func receiveSpec(conn *slicechan.Conn) (*slicechan.Spec, error) {
	for {
		var d slicechan.Down
		if err := conn.Recv(&d); err != nil {
			return nil, errs.E(errs.Unavailable, "receive spec", "%w", err)
		}
		if d.Spec != nil {
			return d.Spec, nil
		}
		if d.Stop != nil {
			return nil, errs.E(errs.Unavailable, "receive spec", "stopped: %s", d.Stop.Reason)
		}
	}
}

// maxMessage bounds the text of a failure; a packet holds 128 KiB.
const maxMessage = 16 << 10

func failOf(err error) *slicechan.Fail {
	f := &slicechan.Fail{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
	if be, ok := errors.AsType[*engine.BlockError](err); ok {
		f.Block = be.Block
		f.Kind = errs.KindOf(be.Err).String()
		if f.Hint == "" {
			f.Hint = errs.HintOf(be.Err)
		}
	}
	if len(f.Message) > maxMessage {
		f.Message = f.Message[:maxMessage]
	}
	return f
}

// slice is one attempt.
type slice struct {
	cfg  Config
	spec *slicechan.Spec
	out  *outbox
	log  *slog.Logger

	plan         *plan.Plan
	outputs      map[string]*os.File
	edges        *edges
	stepsConnect bool // and not connectors
}

func (s *slice) scale(d time.Duration) time.Duration {
	if s.spec.TimeScale > 0 {
		return time.Duration(float64(d) * s.spec.TimeScale)
	}
	return d
}

// limits fits the Go runtime into the cgroup, where who started it did not.
func (s *slice) limits() {
	if s.cfg.KeepLimits {
		return
	}
	env := slicechan.RuntimeEnv(s.spec.MilliCPU, s.spec.Memory)
	if n, err := strconv.Atoi(env["GOMAXPROCS"]); err == nil && os.Getenv("GOMAXPROCS") == "" {
		goruntime.GOMAXPROCS(n)
	}
	if n, err := strconv.ParseInt(env["GOMEMLIMIT"], 10, 64); err == nil && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(n)
	}
}

// run does the slice's work. After an error its edges may be open still, for the caller to give up.
func (s *slice) run(ctx context.Context) (_ *slicechan.Done, err error) {
	s.limits()
	var program engine.Program
	part := s.spec.Slice
	if len(s.spec.Copies) > 0 { // Its edges have other numbers than in the part that the node has made.
		part = ""
	}
	if s.plan, program, err = s.cfg.Load(part); err != nil {
		return nil, err
	}
	s.plan = s.plan.Scaled(s.spec.Copies)
	text, err := engine.Resolve(s.plan, s.spec.Params)
	if err != nil {
		return nil, err
	}
	secrets := make(map[string]string, len(s.spec.Secrets))
	for path, value := range s.spec.Secrets {
		secrets[path] = string(value)
	}
	env, err := engine.NewEnv(s.plan, text, sdk.NewContext(ctx, s.log, text, secrets).WithSecretFiles(s.spec.SecretFiles))
	if err != nil {
		return nil, err
	}
	env.MaskKey = s.spec.MaskKey
	ctx, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)
	if err := s.offerTokens(ctx, env, refuse); err != nil {
		return nil, err
	}
	models, err := s.models()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, models.Close()) }()
	env.Models = models
	if err := s.connect(env, refuse); err != nil {
		return nil, err
	}
	outside := s.connectors()
	defer func() { err = errors.Join(err, outside.Close()) }()
	switch {
	case s.spec.List != "":
		return s.list(ctx, outside, env)
	case s.spec.Stream != (s.plan.Stream != nil):
		return nil, errs.E(errs.Unimplemented, "run slice", "the release of this cluster runs no pipelines with follow=true").WithHint("upgrade its nodes")
	case s.spec.Publish != "" && s.spec.Stream:
		return s.publishAlways(ctx, outside, env)
	case s.spec.Publish != "":
		return s.publish(ctx, outside, env)
	}
	sealer, err := s.sealer()
	if err != nil {
		return nil, err
	}
	if err := s.checkMaskKey(); err != nil {
		return nil, err
	}
	job := engine.Job{
		Plan: s.plan, Slice: s.spec.Slice, Run: s.spec.Run, Epoch: s.spec.Epoch, Program: program, Env: env,
		Seal:  sealer,
		Quiet: true, Mask: s.spec.Mask,
		Note: func(source, what string) {
			if b := s.plan.Find(source); b != nil && b.Kind != plan.KindSource {
				s.log.Warn("a result of a step may be unexpected", "step", source, "found", what)
				return
			}
			s.log.Info("the file of a source is no plain case", "source", source, "found", what)
		},
		Memory: s.spec.Memory / 2, Inputs: map[string]engine.Source{}, Outputs: map[string]io.Writer{},
		Send: map[int]engine.Sender{}, Receive: map[int]engine.Receiver{},
	}
	if s.cfg.KeepLimits {
		job.Workers = 2
	}
	if err := s.openFiles(&job); err != nil {
		return nil, err
	}
	defer s.closeFiles()
	if err := s.openOutside(&job, outside, env); err != nil {
		return nil, err
	}
	if s.spec.Stream {
		if job.Stream, err = s.stream(ctx, outside, env); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, closeDirect(job.Stream)) }()
	}
	if s.edges, err = s.openEdges(ctx, &job); err != nil {
		return nil, err
	}
	r, err := engine.New(job)
	if err != nil {
		return nil, err
	}
	stop := s.reportProgress(r, env.Ctx)
	outcome, err := r.Run(ctx)
	stop()
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errs.Denied) {
		return nil, cause // and not what the steps made of it
	}
	if err != nil {
		return nil, err
	}
	if err := s.edges.close(); err != nil {
		return nil, err
	}
	return s.done(outcome, wireTimes(r))
}

// sealer is the engine's Job.Seal, nil where the plan has no dead-letter file. Without a key
// the slice fails: in a cluster no rejected row is written in clear.
func (s *slice) sealer() (func() (*seal.RowSealer, error), error) {
	if !slices.ContainsFunc(s.plan.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindDLQ }) {
		return nil, nil
	}
	if len(s.spec.SealKey) == 0 {
		return nil, s.noKey("seal rejected rows")
	}
	return sync.OnceValues(s.rowSealer), nil
}

func (s *slice) rowSealer() (*seal.RowSealer, error) {
	if len(s.spec.SealKey) == 0 {
		return nil, s.noKey("seal rejected rows")
	}
	return seal.NewRowSealer(s.spec.SealKey, s.spec.Herd, s.spec.Run)
}

// checkMaskKey keeps a sink from writing redacted values where its readers expect tokens.
func (s *slice) checkMaskKey() error {
	for i := range s.plan.Blocks {
		b := &s.plan.Blocks[i]
		if schema, _ := s.plan.SchemaOf(b); len(s.spec.MaskKey) == 0 && b.Kind == plan.KindSink && (b.Mask || s.spec.Mask) && schema.HasTokens() {
			return s.noKey("make tokens for sink " + b.Name)
		}
	}
	return nil
}

func (s *slice) noKey(op string) error {
	return errs.E(errs.Internal, op, "the node sent no key of herd %s", s.spec.Herd).
		WithHint("upgrade the cluster's nodes to one version")
}

// reportProgress sends counts and metrics while they change, until the returned function is called.
func (s *slice) reportProgress(r *engine.Run, steps *sdk.Context) (stop func()) {
	reportMetrics := s.metricsReporter(steps)
	end := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(progressEvery)
		defer tick.Stop()
		var last int64
		for {
			select {
			case <-end:
				return
			case <-tick.C:
			}
			if reportMetrics(); s.spec.Stream { // Its checkpoints have the counts.
				continue
			}
			counts := r.Counts()
			var sum int64
			for _, c := range counts {
				sum += c.In + c.Out + c.Bytes
			}
			if sum == last {
				continue
			}
			last = sum
			if _, err := s.out.send(slicechan.Up{Progress: &slicechan.Progress{Counts: wireCounts(counts, r.Usage()), Times: wireTimes(r)}}); err != nil {
				s.log.Warn("progress was not sent", "error", err)
				return
			}
		}
	})
	return func() {
		close(end)
		wg.Wait()
		reportMetrics()
	}
}

// usageBlocks is the most blocks of a slice that reports their usage. The counts of a larger one may fill the packet.
const usageBlocks = 256

func wireCounts(counts map[string]engine.Count, usage map[string]engine.Usage) map[string]slicechan.Count {
	if len(counts) > usageBlocks {
		usage = nil
	}
	m := make(map[string]slicechan.Count, len(counts))
	for name, c := range counts {
		u := usage[name]
		m[name] = slicechan.Count{
			In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, Why: c.Why, WhyRows: c.WhyRows, Measures: c.Measures,
			BusyMicros: u.Busy.Microseconds(), Memory: u.Memory, Spilled: u.Spilled,
		}
	}
	return m
}

func (s *slice) openFiles(job *engine.Job) error {
	s.outputs, job.Datasets = map[string]*os.File{}, map[string]string{}
	for _, f := range s.spec.Inputs {
		if f.Listing {
			continue
		}
		file, err := inheritFile(f.FD, f.Block)
		if err != nil {
			return err
		}
		job.Datasets[f.Block] = f.URI
		if job.Inputs[f.Block], err = engine.InputSource(file, f.Size); err != nil {
			return err
		}
	}
	for _, f := range s.spec.Outputs {
		file, err := inheritFile(f.FD, f.Block)
		if err != nil {
			return err
		}
		s.outputs[f.Block] = file
		job.Outputs[f.Block] = file
	}
	if s.spec.Running != 0 {
		file, err := inheritFile(s.spec.Running, "running")
		if err != nil {
			return err
		}
		job.Running = running.To(file)
	}
	if x := s.spec.Scratch; x != nil {
		file, err := inheritFile(x.FD, "scratch")
		if err != nil {
			return err
		}
		job.Scratch = scratch.Within(file, x.Floor)
	}
	return nil
}

func (s *slice) closeFiles() {
	for name, f := range s.outputs {
		if err := f.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
			s.log.Warn("output was not closed", "block", name, "error", err)
		}
	}
}

// done closes every output, and makes the last word. Outputs need not survive the machine:
// the node stores them elsewhere before the slice counts as done, and starts it again if it
// goes down before that.
func (s *slice) done(o *engine.Outcome, times *slicechan.Times) (*slicechan.Done, error) {
	for name, f := range s.outputs {
		if err := f.Close(); err != nil {
			return nil, &engine.BlockError{Block: name, Err: errs.E(errs.Exhausted, "finish output", "%s: %w", name, err)}
		}
	}
	if s.spec.Stream {
		return &slicechan.Done{}, nil
	}
	d := &slicechan.Done{Counts: wireCounts(o.Counts, o.Usage), Times: times}
	for _, p := range o.Parts {
		d.Parts = append(d.Parts, slicechan.Part{Block: p.Block, Rows: p.Rows, Bytes: p.Bytes, Digest: p.Digest})
	}
	return d, nil
}
