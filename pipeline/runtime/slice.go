package runtime

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	goruntime "runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/pause"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/sdk"
)

// connectTimeout is how long a slice waits for its peers, before applying the spec's time scale. It is independent
// of the region's deadline, which the node enforces.
const connectTimeout = 2 * time.Minute

// Config holds the dependencies of Slice other than the channel.
type Config struct {
	// Load returns the plan and the program that runs it. If slice is not empty, it may return only the part of the
	// plan that the slice needs.
	Load   func(slice string) (*plan.Plan, engine.Program, error)
	Links  edge.Network                // nil if this binary cannot link processes on different nodes
	Tasks  tasks.Listen                // nil if this binary cannot be a coordinator or a worker
	Models func(llm.Setup) llm.Session // nil if this binary cannot query models
	Log    *slog.Logger
	// KeepLimits leaves the process's GOMAXPROCS and memory limit unchanged. It is for tests that run several slices
	// in one process.
	KeepLimits bool
}

// Slice runs the slice that is described by the first message on conn. On success, it sends Done, waits for the
// acknowledgement and returns nil. On failure, it sends Fail, waits for the acknowledgement and returns the cause.
// It closes conn.
func Slice(ctx context.Context, cfg Config, conn *slicechan.Conn) error {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	closeOnce := sync.OnceFunc(func() { _ = conn.Close() })
	release := context.AfterFunc(ctx, closeOnce) // until the spec arrives, cancellation just closes the channel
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
	for i := 0; spec.Stream && i < max(len(spec.Members), 1); i++ {
		out.checkpoints = append(out.checkpoints, newCheckpointLink(conn, i, cancel))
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
	defer closeOnce() // makes listen return; runs before wg.Wait

	s := &slice{cfg: cfg, spec: spec, out: out, log: log}
	if !spec.Stream { // Streams are never frozen.
		s.pauses = &pause.Detector{}
		wg.Go(func() { s.pauses.Run(runCtx) })
		defer cancel(nil) // runs before wg.Wait
	}
	done, err := s.runUnlessCostly(runCtx)
	if err == nil {
		err = fault.Hit("slice.before-done")
	}
	if err == nil {
		seq, serr := out.send(slicechan.Up{Done: done})
		if serr != nil {
			return errs.E(errs.Unavailable, "report done", "%w", serr)
		}
		// Ignore Stop from here on. The work is done, and the leader decides whether to accept the result.
		return out.wait(ctx, seq)
	}
	f := failOf(err)
	f.DeadLetters = wireParts(slices.DeleteFunc(s.deadLetters, func(p files.Part) bool { return p.Rows == 0 }))
	log.Error("slice failed", "kind", f.Kind, "block", f.Block, "error", f.Message)
	seq, serr := out.send(slicechan.Up{Fail: f})
	// Abort the edges only after Fail has been sent. The first peer that fails causes the entire region to be
	// stopped, which could kill this slice before it has reported the real cause.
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

// maxMessage limits the length of a failure message, so that it fits in a 128 KiB packet.
const maxMessage = 16 << 10

func failOf(err error) *slicechan.Fail {
	f := slicechan.FailWith(err)
	if be, ok := errors.AsType[*operator.BlockError](err); ok {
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

// slice is one attempt to run a slice, and any other members of its process.
type slice struct {
	pauses *pause.Detector
	cfg    Config
	spec   *slicechan.Spec
	out    *outbox
	log    *slog.Logger

	plan           *plan.Plan
	inputs         map[string]inputFile // by block
	outputs        map[string]*os.File
	edges          *links
	tokens         *tokenCache
	stepsUseEgress bool // the steps use the egress socket, so connectors do not

	deadLetters []files.Part // set if the slice has failed

	inputBytes int64                  // set by resize
	costly     chan *slicechan.Resize // see runUnlessCostly
}

type inputFile struct {
	file *os.File
	size int64
}

// applyLimits sets GOMAXPROCS and the Go memory limit to match the cgroup, unless the parent process has already set
// them in the environment.
func (s *slice) applyLimits() {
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

// run runs the slice. After an error the edges may still be open, and the caller must abort them.
func (s *slice) run(ctx context.Context) (_ *slicechan.Done, err error) {
	s.applyLimits()
	var program engine.Program
	part := plannedName(s.spec)
	if len(s.spec.Copies) > 0 { // Scaled needs the entire plan.
		part = ""
	}
	if s.plan, program, err = s.cfg.Load(part); err != nil {
		return nil, err
	}
	s.plan = s.plan.Scaled(s.spec.Copies)
	declared := maps.Clone(s.spec.Params)
	delete(declared, plan.ParamInputs)
	params, err := engine.Resolve(s.plan, declared)
	if err != nil {
		return nil, err
	}
	secrets := make(map[string]string, len(s.spec.Secrets))
	for path, value := range s.spec.Secrets {
		secrets[path] = string(value)
	}
	env, err := engine.NewEnv(s.plan, params, sdk.NewContext(ctx, s.log, params, secrets).WithSecretFiles(s.spec.SecretFiles))
	if err != nil {
		return nil, err
	}
	env.MaskKey = s.spec.MaskKey
	env.Host = operator.Host{Dir: filepath.Join(filepath.Dir(os.Args[0]), "..", plan.FilesDir), Memory: s.spec.Memory / 2}
	defer func() { err = errs.Join(err, env.Host.Close()) }()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s.tokens = &tokenCache{pauses: s.pauses, request: s.out.requestToken, timeout: s.spec.TimeScale.Apply(tokenTimeout), tokens: map[string]cachedToken{}}
	if err := s.enableTokens(ctx, env, fail); err != nil {
		return nil, err
	}
	models, err := s.models()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, models.Close()) }()
	env.Models = models
	if err := s.enableEgress(env, fail); err != nil {
		return nil, err
	}
	connectors := s.connectors(ctx)
	defer func() { err = errors.Join(err, connectors.Close()) }()
	switch {
	case s.spec.List != "":
		return s.listSource(ctx, connectors, env)
	case s.spec.Stream != (s.plan.Stream != nil):
		return nil, errs.E(errs.Unimplemented, "run slice", "this cluster's release does not support pipelines with follow=true").WithHint("upgrade the cluster's nodes")
	case s.spec.Publish != "" && s.spec.Stream:
		return s.publishStream(ctx, connectors, env)
	case s.spec.Publish != "":
		return s.publish(ctx, connectors, env)
	}
	sealer, err := s.sealer()
	if err != nil {
		return nil, err
	}
	if err := s.checkMaskKey(); err != nil {
		return nil, err
	}
	job := engine.Job{
		Plan: s.plan, Slice: plannedName(s.spec), Run: s.spec.Run, Epoch: s.spec.Epoch, Program: program, Env: env,
		Seal:         sealer,
		RedactErrors: true, Mask: s.spec.Mask,
		Note: func(source, note string) {
			if b := s.plan.Find(source); b != nil && b.Kind != plan.KindSource {
				s.log.Warn("a step may produce an unexpected result", "step", source, "found", note)
				return
			}
			s.log.Info("a source file needed special handling", "source", source, "found", note)
		},
		Stage:  s.stageWith(connectors, env),
		Parts:  s.out.transfers,
		Memory: s.spec.Memory / 2, Inputs: map[string]files.Source{}, Outputs: map[string]io.Writer{},
		Send: map[int]exchange.Sender{}, Receive: map[int]exchange.Receiver{},
	}
	if s.cfg.KeepLimits {
		job.Workers = 2
	}
	if err := s.openFiles(&job); err != nil {
		return nil, err
	}
	defer s.closeFiles()
	if s.spec.ScratchInStore {
		stop, err := s.keepScratchInStore(ctx, &job)
		if err != nil {
			return nil, err
		}
		defer stop()
	}
	if err := s.setListings(connectors); err != nil {
		return nil, err
	}
	if len(s.spec.Members) > 0 {
		return s.runMembers(ctx, job, connectors)
	}
	if err := s.openConnectorSources(&job, connectors); err != nil {
		return nil, err
	}
	if s.spec.Stream {
		if job.Stream, err = s.openStream(ctx, 0, connectors, env); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, closeDirect(job.Stream)) }()
	}
	switch scaling := s.spec.Scaling; {
	case scaling == nil && (s.spec.Stream || len(s.spec.Edges) > 0):
	case scaling == nil: // The planner chooses the sides of joins by the sizes, which only a listing reveals.
		if _, err := job.MeasureSources(ctx); err != nil {
			return nil, err
		}
	case scaling.Role != slicechan.RoleFirst:
		return s.runTasks(ctx, job, connectors)
	default:
		if resize, err := s.resize(ctx, &job); err != nil || resize != nil {
			return &slicechan.Done{Resize: resize}, err
		}
	}
	return s.runWhole(ctx, job)
}

// runWhole runs the blocks of each job's slice in this process.
func (s *slice) runWhole(untilStop context.Context, jobs ...engine.Job) (_ *slicechan.Done, err error) {
	ctx, fail := context.WithCancelCause(untilStop)
	defer fail(nil)
	if s.edges, err = s.openLinks(ctx, fail, jobs); err != nil {
		return nil, err
	}
	members := memberRuns{s.plan, make([]*engine.Run, len(jobs))}
	began := time.Now()
	for i, job := range jobs { // in turn, as in a local run, because the copies of a Go step may share variables in Open
		if members.runs[i], err = engine.New(job); err != nil {
			return nil, err
		}
	}
	stop := s.reportProgress(members, jobs[0].Env.Ctx, nil)
	watching, stopWatching := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	if opening := time.Since(began); s.mayRestartForWorkers() && members.runs[0].GainsFromWorkers() {
		watcher.Go(func() { s.watchCost(watching, &jobs[0], members.runs[0], opening) })
	}
	parts, err := members.run(ctx, fail)
	stopWatching()
	watcher.Wait()
	stop()
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errs.Denied) {
		err = cause // report the denial itself, not the step error that it caused
	}
	outcome := &engine.Outcome{Counts: members.Counts(), Usage: members.Usage()}
	for i := range parts {
		for _, p := range parts[i] {
			if len(s.spec.Members) > 0 {
				p.Block = slicechan.MemberOutput(jobs[i].Slice, p.Block)
			}
			outcome.Parts = append(outcome.Parts, p)
		}
	}
	if err != nil && !s.spec.Stream {
		s.deadLetters = outcome.Parts
	}
	if err != nil && !s.spec.Stream && untilStop.Err() == nil { // A stopped slice exits without reading the acknowledgement.
		_, sendErr := s.out.send(slicechan.Up{Progress: progressOf(members, nil)})
		err = errs.Join(err, sendErr)
	}
	if err != nil {
		return nil, err
	}
	if err := s.edges.close(ctx); err != nil {
		return nil, err
	}
	return s.finish(outcome, wireTimes(members))
}

// sealer returns the value for engine.Job.Seal, or nil if the plan has no dead-letter file. If the key is missing,
// the slice fails, because rejected rows are never written unencrypted in a cluster.
func (s *slice) sealer() (func() (*seal.RowSealer, error), error) {
	if !slices.ContainsFunc(s.plan.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindDLQ }) {
		return nil, nil
	}
	if len(s.spec.SealKey) == 0 {
		return nil, s.missingKeyError("seal rejected rows")
	}
	return sync.OnceValues(s.rowSealer), nil
}

func (s *slice) rowSealer() (*seal.RowSealer, error) {
	if len(s.spec.SealKey) == 0 {
		return nil, s.missingKeyError("seal rejected rows")
	}
	return seal.NewRowSealer(s.spec.SealKey, s.spec.Herd, s.spec.Run)
}

// checkMaskKey fails if a sink must tokenize values but there is no key. The sink would otherwise write redacted
// values where its readers expect tokens.
func (s *slice) checkMaskKey() error {
	for i := range s.plan.Blocks {
		b := &s.plan.Blocks[i]
		if schema, _ := s.plan.SchemaOf(b); len(s.spec.MaskKey) == 0 && b.Kind == plan.KindSink && (b.Mask || s.spec.Mask) && schema.HasTokens() {
			return s.missingKeyError("tokenize values for sink " + b.Name)
		}
	}
	return nil
}

func (s *slice) missingKeyError(op string) error {
	return errs.E(errs.Internal, op, "the node did not send the key for herd %s", s.spec.Herd).
		WithHint("upgrade all nodes in the cluster to the same version")
}

func (s *slice) openFiles(job *engine.Job) error {
	s.inputs, s.outputs, job.Datasets = map[string]inputFile{}, map[string]*os.File{}, map[string]string{}
	for _, f := range s.spec.Inputs {
		if f.Listing {
			continue
		}
		file, err := inheritFile(f.FD, f.Block)
		if err != nil {
			return err
		}
		job.Datasets[f.Block], s.inputs[f.Block] = f.URI, inputFile{file, f.Size}
		if job.Inputs[f.Block], err = files.InputSource(file, f.Size); err != nil {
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
		job.Running = running.NewRecorder(file)
	}
	if x := s.spec.Scratch; x != nil {
		file, err := inheritFile(x.FD, "scratch")
		if err != nil {
			return err
		}
		job.Scratch = scratch.InFile(file, x.MinFree)
	}
	return nil
}

// keepScratchInStore sets job.Scratch for a node without a disk. The leader deletes the objects that remain after stop.
func (s *slice) keepScratchInStore(ctx context.Context, job *engine.Job) (stop func(), _ error) {
	ctx, cancel := context.WithCancel(ctx)
	space, err := scratch.InObjects(ctx, s.out.transfers, s.spec.Memory/8)
	if err != nil {
		cancel()
		return nil, err
	}
	job.Scratch = space
	var deleter sync.WaitGroup
	deleter.Go(func() {
		if err := space.DeleteFreed(); err != nil {
			s.log.Warn("temporary files stay in the S3 store until the slice ends", "error", err)
		}
	})
	return func() {
		cancel()
		deleter.Wait()
	}, nil
}

func (s *slice) closeFiles() {
	for name, f := range s.outputs {
		if err := f.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
			s.log.Warn("cannot close output", "block", name, "error", err)
		}
	}
}

// finish closes all outputs and builds the Done message. The outputs are not synced to disk. The node copies them
// elsewhere before the slice counts as done, and the slice is run again if the node fails before that.
func (s *slice) finish(o *engine.Outcome, times *slicechan.Times) (*slicechan.Done, error) {
	for name, f := range s.outputs {
		if err := f.Close(); err != nil {
			return nil, &operator.BlockError{Block: name, Err: errs.E(errs.Exhausted, "finish output", "%s: %w", name, err)}
		}
	}
	if s.spec.Stream {
		return &slicechan.Done{}, nil
	}
	return &slicechan.Done{Counts: wireCounts(o.Counts, o.Usage), Parts: wireParts(o.Parts), Times: times}, nil
}

func wireParts(parts []files.Part) (out []slicechan.Part) {
	for _, p := range parts {
		out = append(out, slicechan.Part{Block: p.Block, Rows: p.Rows, Bytes: p.Bytes, Digest: p.Digest, StagedBytes: p.StagedBytes, Held: p.IsHeld})
	}
	return out
}
