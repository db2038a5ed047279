package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/tabledir"
	"github.com/runink/runink/sdk"
)

// Options holds the optional settings of a local run.
type Options struct {
	Workers int   // goroutines per slice; 0 means GOMAXPROCS
	Memory  int64 // as in engine.Job; if 0, the slices share half of the memory available to the process
	Log     *slog.Logger
	// Secrets holds secret values by path, and SecretFiles holds the files that contain them. Each slice receives
	// only the secrets that it references.
	Secrets     map[string]string
	SecretFiles map[string]string
	TempDir     string
	Scratch     scratch.Space                 // as in engine.Job; if nil, files in TempDir
	Inputs      map[string]string             // source files by block, overriding the blocks' URIs
	Progress    func(map[string]engine.Count) // called once, at the end; may be nil
	// Connectors serves the blocks that use a connector. It may be nil if the plan has none.
	Connectors Connectors
	// Models serves the @llm steps. It may be nil if the plan has none.
	Models llm.Models
	// Stdout receives the output of sinks that write to standard output. The default is os.Stdout.
	Stdout io.Writer
	// DirectStdout makes a batch run write to Stdout without a temporary file, even if the run then fails. Stdout must
	// be set, and only one slice may write to it.
	DirectStdout bool
	// Running is as in engine.Job.
	Running *running.Recorder
	// Note is called with anything unusual that was detected in a file. It may be nil.
	Note func(file, what string)
	// ShownWarnings is as in engine.Job.
	ShownWarnings map[string][]string
	Stream        StreamOptions
	// Identity tells the plan from others with the same name, if that is not the name of a pipeline.
	Identity string
	// RunSlice replaces the engine for the slices of a batch run. It may be nil.
	RunSlice func(context.Context, engine.Job) (*engine.Outcome, error)
}

// NoteTo returns a Note function that writes each note to w as one line.
func NoteTo(w io.Writer) func(file, note string) {
	return func(file, note string) { fmt.Fprintf(w, "%s: %s\n", filepath.Base(file), note) }
}

// Output is a file that a local run published.
type Output struct {
	Block string
	Path  string
	Files []string // the files that a batch run wrote, if Path is a pattern
	Rows  int64
	Bytes int64
}

// Result is the result of a local run.
type Result struct {
	Counts  map[string]engine.Count
	Usage   map[string]engine.Usage
	Outputs []Output                // sinks and dlqs in plan order
	Metrics map[string][]sdk.Metric // metrics of Go steps, by slice
	Quality []quality.Result
	// Checkpoint is the number of the last checkpoint of a streaming run.
	Checkpoint uint64 `json:",omitempty"`
}

// Run runs an entire plan in this process. Every slice runs as it would in a cluster, except that edges are
// in-memory queues, so the result is the same. file:// URIs are relative to dir.
//
// The outputs are published together after every slice has succeeded, and a failed run leaves the existing files
// untouched. A run that would overwrite its own input is rejected (see Paths). A run that violates a blocking
// quality rule fails with a *QualityError.
func Run(ctx context.Context, p *plan.Plan, dir string, params map[string]string, program engine.Program, opt Options) (*Result, error) {
	if err := p.Validate(); err != nil {
		return nil, errs.E(errs.Invalid, "run locally", "plan: %w", err)
	}
	resolved, err := engine.Resolve(p, params)
	if err != nil {
		return nil, err
	}
	if opt.Memory == 0 {
		opt.Memory = memoryOfEachSlice(p)
	}
	if opt.RunSlice == nil {
		p = p.WithoutOptionalStaging()
	}
	l := &localRun{plan: p, dir: dir, params: resolved, program: program, opt: opt, sinks: map[string]localSink{}}
	res, err := l.run(ctx)
	if err = errs.Join(err, l.closeHosts()); err != nil {
		err = errs.Join(err, l.keepDeadLetters(ctx))
		for _, s := range l.sinks {
			err = errors.Join(err, s.Abort(context.WithoutCancel(ctx)))
		}
		return nil, err
	}
	return res, nil
}

// localSink is a Sink whose parts can begin with a header.
type localSink interface {
	files.Sink
	TrimHeader(w io.Writer, n int64)
	// Targets returns the files that Commit will replace. It is valid after Prepare.
	Targets() []string
}

type localRun struct {
	matched map[string][]string // the files of each local source of a batch run
	plan    *plan.Plan
	dir     string
	params  map[string]string
	program engine.Program
	opt     Options
	sinks   map[string]localSink
	hosts   []*operator.Host

	// The two ends of each channel between slices, by ID.
	senders   map[int]exchange.Sender
	receivers map[int]exchange.Receiver
}

// slice is a prepared slice and the job that it was prepared from.
type slice struct {
	run    *engine.Run // nil if runner is set
	runner func(context.Context, engine.Job) (*engine.Outcome, error)
	job    engine.Job
}

func (s *slice) execute(ctx context.Context) (*engine.Outcome, error) {
	if s.runner != nil {
		return s.runner(ctx, s.job)
	}
	return s.run.Run(ctx)
}

func (l *localRun) run(ctx context.Context) (*Result, error) {
	paths, matched, err := findFiles(l.plan, l.dir, l.params, l.opt.Inputs)
	if err != nil {
		return nil, err
	}
	if l.plan.Stream != nil {
		return l.runStream(ctx, paths)
	}
	if l.opt.RunSlice == nil { // A caller that repeats attempts must see the current files.
		l.matched = matched
	}
	owner, err := l.fileOwner()
	if err != nil {
		return nil, err
	}
	l.makePipes()
	for _, b := range l.plan.Blocks {
		if b.Kind != plan.KindSink && b.Kind != plan.KindDLQ && b.Kind != plan.KindAnnotations {
			continue
		}
		mode := files.ModeOf(l.plan, &b)
		if b.Connector != nil {
			if err := l.opt.Connectors.Check(ctx, l.plan.Find(b.Name), paths[b.Name]); err != nil {
				return nil, blockError(l.plan, &b, err)
			}
			l.sinks[b.Name] = newConnectorSink(l.opt.Connectors, l.plan, l.plan.Find(b.Name).OwnedBy(owner), paths[b.Name], l.opt.TempDir)
			continue
		}
		if b.ManagedTable() != "" {
			s, err := newTableSink(l.plan, &b, l.params, tabledir.In(l.dir))
			if err != nil {
				return nil, blockError(l.plan, &b, err)
			}
			l.sinks[b.Name] = s
			continue
		}
		if len(b.Files) > 0 {
			s, err := l.newPartitionedSink(&b, mode, owner)
			if err != nil {
				return nil, blockError(l.plan, &b, err)
			}
			l.sinks[b.Name] = s
			continue
		}
		if l.opt.DirectStdout && paths[b.Name] == files.StdoutPath {
			l.sinks[b.Name] = &directSink{out: l.opt.Stdout}
			continue
		}
		s := &files.FileSink{Path: paths[b.Name], Mode: mode}
		if s.Path == files.StdoutPath {
			s.Out, s.Temporary = l.opt.Stdout, true
			if s.Out == nil {
				s.Out = os.Stdout
			}
		}
		if err := s.RemoveAbandoned(); err != nil {
			return nil, blockError(l.plan, &b, err)
		}
		if l.sinks[b.Name] = s; b.Kind == plan.KindDLQ {
			l.sinks[b.Name] = &deadLetterSink{FileSink: *s, accumulates: l.plan.OutlivesDeadLetters(&b)}
		}
	}
	var runs []*slice
	writers := make([]map[string]io.Writer, len(l.plan.Slices))
	for i, s := range l.plan.Slices {
		if s.IsAuxiliary() { // auxiliary slices come last in the plan
			break
		}
		job, err := l.job(ctx, &s, paths)
		if err != nil {
			return nil, err
		}
		writers[i] = job.Outputs
		s := &slice{job: job, runner: l.opt.RunSlice}
		if s.runner == nil {
			if s.run, err = engine.New(job); err != nil {
				return nil, err
			}
		}
		runs = append(runs, s)
	}
	if err := l.startEarlyPublish(ctx); err != nil {
		return nil, err
	}
	outs, err := runAll(ctx, runs)
	if err = errs.Join(err, l.closeHosts()); err != nil {
		return nil, err
	}
	res := &Result{Counts: map[string]engine.Count{}, Usage: map[string]engine.Usage{}, Metrics: map[string][]sdk.Metric{}}
	parts := map[string]files.Part{}
	for i, o := range outs {
		if m := runs[i].job.Env.Ctx.Metrics(); m != nil {
			res.Metrics[runs[i].job.Slice] = m
		}
		for name, c := range o.Counts {
			res.Counts[name] = res.Counts[name].Merge(c)
			res.Usage[name] = res.Usage[name].Merge(o.Usage[name])
		}
		for _, p := range o.Parts {
			l.sinks[p.Block].TrimHeader(writers[i][p.Block], p.Header)
			sum, seen := parts[p.Block]
			sum.Rows += p.Rows
			sum.Bytes += cmp.Or(p.StagedBytes, p.Bytes)
			if seen {
				sum.Bytes -= p.Header
			}
			parts[p.Block] = sum
		}
	}
	if err := evaluateQuality(l.plan, outs, res); err != nil {
		return nil, err
	}
	if err := l.checkRejections(res.Counts, paths); err != nil {
		return nil, err
	}
	for name, s := range l.sinks {
		switch s := s.(type) {
		case *connectorSink:
			s.rows = parts[name].Rows
		case *tableSink:
			s.rows = parts[name].Rows
		}
	}
	if err := l.publish(ctx); err != nil {
		return nil, err
	}
	for name, s := range l.sinks {
		switch s := s.(type) {
		case *connectorSink:
			l.countRefused(res, parts, name, s)
		case *partitionedSink:
			p := parts[name]
			p.Bytes = s.Size() // excludes the archive's headers and padding
			parts[name] = p
		}
	}
	for _, b := range l.plan.Blocks {
		if sink := l.sinks[b.Name]; sink != nil {
			out := Output{Block: b.Name, Path: paths[b.Name], Rows: parts[b.Name].Rows, Bytes: parts[b.Name].Bytes}
			switch s := sink.(type) {
			case *partitionedSink:
				out.Files = s.Targets()
			case *tableSink:
				out.Path = b.URI
			}
			res.Outputs = append(res.Outputs, out)
		}
	}
	if l.opt.Progress != nil {
		l.opt.Progress(res.Counts)
	}
	return res, l.removeFailedDeadLetters(paths)
}

// job returns the Job for a slice. paths is the result of Paths.
func (l *localRun) job(ctx context.Context, s *plan.Slice, paths map[string]string) (engine.Job, error) {
	names, datasets := map[string]string{}, map[string]string{}
	for _, b := range l.plan.Blocks {
		if b.Kind != plan.KindSource {
			continue
		}
		names[b.Name] = filepath.Base(paths[b.Name])
		if path, overridden, _ := files.BlockPath(&b, l.dir, l.params, l.opt.Inputs); overridden { // Paths has already reported any error
			datasets[b.Name] = files.DatasetURI(l.dir, path)
		}
	}
	env, err := l.envOf(ctx, s)
	if err != nil {
		return engine.Job{}, err
	}
	job := engine.Job{
		Plan: l.plan, Slice: s.Name, Run: "local", Epoch: 1, Program: l.program, Env: env,
		Workers: l.opt.Workers, Memory: l.opt.Memory, Scratch: cmp.Or(l.opt.Scratch, scratch.Dir(l.opt.TempDir)), Files: names, Datasets: datasets, Running: l.opt.Running, NoDigests: true, ShownWarnings: l.opt.ShownWarnings,
		Inputs: map[string]files.Source{}, Outputs: map[string]io.Writer{}, Send: l.senders, Receive: l.receivers, Stage: l.stageChunks,
	}
	if l.opt.Note != nil {
		job.Note = func(source, note string) {
			if path := paths[source]; path != "" && !plan.HasWildcard(path) {
				source = path
			}
			l.opt.Note(source, note)
		}
	}
	for _, name := range s.Blocks {
		if sink := l.sinks[name]; sink != nil {
			w, err := sink.Stage(ctx, s.Name)
			if err != nil {
				return engine.Job{}, err
			}
			job.Outputs[name] = w
		} else if b := l.plan.Find(name); b.Kind == plan.KindSource && usesConnector(b, l.opt.Inputs) {
			if job.Inputs[name], err = l.opt.Connectors.Source(b, paths[name]); err != nil {
				return engine.Job{}, err
			}
		} else if b.Kind == plan.KindSource && paths[name] == absentTable {
			job.Inputs[name] = noRows{}
		} else if b.Kind == plan.KindSource {
			job.Inputs[name] = &files.FileSource{Path: paths[name], Dir: l.dir, Matched: l.matched[name]}
		}
	}
	return job, nil
}

// makePipes connects the slices with a new pipe for each channel between them.
func (l *localRun) makePipes() {
	l.senders, l.receivers = map[int]exchange.Sender{}, map[int]exchange.Receiver{}
	for i := range l.plan.Edges {
		for c := range l.plan.Channels(&l.plan.Edges[i]) {
			if c.Remote {
				pipe := exchange.NewPipe()
				l.senders[c.ID], l.receivers[c.ID] = pipe, pipe
			}
		}
	}
}

// envOf creates the environment of a slice. As in a cluster, steps see only the secrets of their own slice, and
// connect to the addresses that they declare.
func (l *localRun) envOf(ctx context.Context, s *plan.Slice) (*engine.Env, error) {
	values, files := map[string]string{}, map[string]string{}
	for _, x := range s.Secrets {
		if x.Auth {
			continue // meant for a connector, not for steps
		}
		if v, ok := l.opt.Secrets[x.Path]; ok {
			values[x.Path] = v
		}
		if f, ok := l.opt.SecretFiles[x.Path]; ok && x.File != "" {
			files[x.Path] = f
		}
	}
	env, err := engine.NewEnv(l.plan, l.params, sdk.NewContext(ctx, l.opt.Log, l.params, values).WithSecretFiles(files))
	if err != nil {
		return nil, err
	}
	env.Models = l.opt.Models
	env.Host = operator.Host{Dir: l.dir, Local: true, Memory: l.opt.Memory}
	l.hosts = append(l.hosts, &env.Host)
	addresses, err := env.Egress(s)
	if err != nil {
		return nil, err
	}
	env.Ctx.WithEgress(addresses, nil)
	return env, enableTokens(env, s)
}

// closeHosts ends the processes of external steps.
func (l *localRun) closeHosts() (err error) {
	for _, h := range l.hosts {
		err = errs.Join(err, h.Close())
	}
	return err
}

// runAll runs slices concurrently. It returns the first error, which also cancels the other slices.
func runAll(ctx context.Context, runs []*slice) ([]*engine.Outcome, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	outs := make([]*engine.Outcome, len(runs))
	var wg sync.WaitGroup
	for i, r := range runs {
		wg.Go(func() {
			o, err := r.execute(ctx)
			if err != nil {
				cancel(err)
				return
			}
			outs[i] = o
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return outs, nil
}

// publish prepares all outputs before it commits any of them.
func (l *localRun) publish(ctx context.Context) (err error) {
	unlock, err := l.lockTables()
	if err != nil {
		return err
	}
	defer func() { err = errs.Join(err, unlock()) }()
	tokens := map[string]files.Token{}
	for name, s := range l.sinks {
		t, err := s.Prepare(ctx)
		if err != nil {
			return err
		}
		tokens[name] = t
	}
	if err := l.checkDistinctTargets(); err != nil {
		return err
	}
	l.keepDeadLettersOfOtherDates()
	// Commit connector sinks first, because an external system may reject data. If it does, no local file has been
	// replaced yet, and the rejected rows can still be added to a dead letter file.
	var published []string
	for _, external := range []bool{true, false} {
		for _, b := range l.plan.Blocks {
			s := l.sinks[b.Name]
			o, ok := s.(*connectorSink)
			if s == nil || ok != external {
				continue
			}
			if dlq, ok := l.sinks[b.DLQ].(*deadLetterSink); ok && external {
				o.openDLQ = dlq.Append
			}
			if err := s.Commit(ctx, tokens[b.Name]); err != nil && published != nil {
				return errs.Wrap("after writing "+strings.Join(published, ", "), err)
			} else if err != nil {
				return err
			}
			if external {
				published = append(published, "sink "+b.Name)
			}
		}
	}
	return nil
}

// startEarlyPublish lets a sink's connector load rows while the run is still in progress. It does so only if the
// plan has a single connector sink, because two sinks could deadlock. The first might wait for a lock held by the
// second, while the second waits for its turn to publish.
func (l *localRun) startEarlyPublish(ctx context.Context) error {
	var sink *connectorSink
	for _, s := range l.sinks {
		if s, ok := s.(*connectorSink); ok {
			if sink != nil {
				return nil
			}
			sink = s
		}
	}
	if sink == nil || sink.block.IsStaged() || len(sink.StagedFiles()) != 1 || len(sink.block.Files) > 0 { // an archive can be unpacked only when it is complete
		return nil
	}
	return sink.startEarlyPublish(ctx)
}

// countRefused adjusts the counts for the rows that a sink's external system rejected. Those rows were already
// counted as written to the sink's file.
func (l *localRun) countRefused(res *Result, parts map[string]files.Part, sink string, s *connectorSink) {
	rows := s.refused.Rejected[sdk.KindRefused]
	if rows == 0 {
		return
	}
	c := res.Counts[sink].Merge(s.refused)
	c.Out -= rows
	res.Counts[sink] = c
	p := parts[sink]
	p.Rows -= rows
	parts[sink] = p
	if dlq := s.block.DLQ; s.openDLQ != nil {
		res.Counts[dlq] = res.Counts[dlq].Merge(s.deadLetters)
		p := parts[dlq]
		p.Rows, p.Bytes = p.Rows+s.deadLetters.Out, p.Bytes+s.deadLetters.Bytes
		parts[dlq] = p
	}
}

// checkDistinctTargets returns an error if two outputs wrote the same file. The function Paths makes the same check
// before the run, but it cannot know the file names that a sink derives from its rows.
func (l *localRun) checkDistinctTargets() error {
	writer := map[string]*plan.Block{}
	for i := range l.plan.Blocks {
		b := &l.plan.Blocks[i]
		s, ok := l.sinks[b.Name]
		if !ok {
			continue
		}
		for _, file := range s.Targets() {
			if o := writer[file]; o != nil {
				return errs.E(errs.Invalid, "run locally", "%s %s (%s) and %s %s both write %s", o.Kind, o.Name, operator.BlockLocation(o, l.plan), b.Kind, b.Name, file).
					At(operator.BlockLocation(b, l.plan)).WithHint("nothing was written; change one of them to write to a different directory")
			}
			writer[file] = b
		}
	}
	return nil
}
