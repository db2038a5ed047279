package local

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/template"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/sdk"
)

// StreamOptions holds the options of a local streaming run.
type StreamOptions struct {
	// State is the checkpoint directory. If it is empty, every run starts from scratch.
	State string
	// Compiled is the plan to store with the checkpoints, if that of the run has been changed for display.
	Compiled *plan.Plan
	// Dropped lists the blocks and columns (BLOCK.COLUMN) whose state is discarded. Reread discards all state.
	Dropped []string
	Reread  bool
	// Accept turns violations of blocking quality rules into warnings during the rules' first period.
	Accept bool
	// Closing Stop ends the run with a final checkpoint. If Drain is set, open windows are closed first.
	Stop  <-chan struct{}
	Drain bool
	// Committed is called after each checkpoint and each publication. It may be nil.
	Committed func(*checkpoint.Stream)
	TimeScale retry.Scale // as in streaming.Stream
}

// coordinator triggers and commits the checkpoints and publications of a local run, as the leader does in a cluster.
type coordinator struct {
	*localRun
	paths         map[string]string
	dir           *stateDir
	manifest      *manifest
	layout        checkpoint.Layout
	links         []*localLink
	wake          chan struct{}
	stdoutTargets map[string]*stdoutTarget // by sink; shared by all attempts, so that a header is printed only once

	mu            sync.Mutex
	round         *checkpoint.Round
	receipts      []checkpoint.Receipt
	quality       []quality.Result
	earlierCounts map[string]checkpoint.Count // counts from earlier runs
	warned        map[string]bool             // blocks whose rejected rows have been logged
}

// localLink is the Link of a slice or of a publisher.
type localLink struct {
	c       *coordinator
	sinks   []string // empty for a slice
	orders  chan checkpoint.Order
	refused uint64 // as in checkpoint.Status; guarded by c.mu
}

// Orders implements Link.
func (l *localLink) Orders() <-chan checkpoint.Order { return l.orders }

// Status implements Link.
func (l *localLink) Status(s *checkpoint.Status) {
	l.c.updateAndWake(func() {
		l.c.round.Request(s.Requested)
		l.refused = s.Refused
	})
}

// Problem implements Link. It does nothing, because the caller has already logged the problem.
func (*localLink) Problem(string) {}

// Report implements Link.
func (l *localLink) Report(r *checkpoint.Report) {
	l.c.updateAndWake(func() { l.c.round.AddReport(r) })
}

// Receipt implements Link.
func (l *localLink) Receipt(r *checkpoint.Receipt) {
	l.c.updateAndWake(func() { l.c.receipts = append(l.c.receipts, r.BySink()...) })
}

func (c *coordinator) updateAndWake(update func()) {
	c.mu.Lock()
	update()
	c.mu.Unlock()
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *coordinator) stream(sinks ...string) *streaming.Stream {
	link := &localLink{c: c, sinks: sinks, orders: make(chan checkpoint.Order, 1)}
	c.links = append(c.links, link)
	s := &streaming.Stream{Start: c.manifest.Start(c.opt.Stream.Dropped), Store: c.dir, Link: link, TimeScale: c.opt.Stream.TimeScale, Direct: map[string]*streaming.Publisher{}}
	s.Temporary = c.dir.temporary
	if c.manifest.N == 0 {
		s.Start.Replaced = c.manifest.Replaced
	}
	return s
}

// runStream runs a streaming plan until its sources end or it is stopped.
func (l *localRun) runStream(ctx context.Context, paths map[string]string) (res *Result, err error) {
	l.opt.Stream.Compiled = cmp.Or(l.opt.Stream.Compiled, l.plan)
	l.plan = l.plan.Scaled(nil)
	c := &coordinator{localRun: l, paths: paths, wake: make(chan struct{}, 1), stdoutTargets: map[string]*stdoutTarget{}}
	if c.dir, err = openStateDir(l.opt.Stream.State, l.opt.TempDir); err != nil {
		return nil, err
	}
	defer func() { err = errs.Join(err, c.dir.close()) }()
	if err := c.loadCheckpoint(ctx); err != nil {
		return nil, err
	}
	c.earlierCounts, c.warned = maps.Clone(c.manifest.Counts), map[string]bool{}
	runs, err := c.runWithRetries(ctx)
	if c.dir.temporary && ctx.Err() == nil {
		c.releaseTemporary(ctx)
	}
	if qualityErr, ok := errors.AsType[*QualityError](err); ok {
		qualityErr.Result = c.result(runs)
	}
	if err != nil {
		return nil, err
	}
	return c.result(runs), c.dir.sweep(c.manifest)
}

// loadCheckpoint reads the last checkpoint, and returns an error if the pipeline is incompatible with it.
func (c *coordinator) loadCheckpoint(ctx context.Context) (err error) {
	opt := &c.opt.Stream
	if c.layout, err = checkpoint.LayoutOf(c.plan, func(s string) (string, error) { return template.Text(s, c.params) }); err != nil {
		return err
	}
	if c.manifest, err = readManifest(c.dir.path, c.plan.Name); err != nil {
		return err
	}
	var abandoned []string
	if c.manifest != nil {
		abandoned = checkpoint.AbandonedSourceWarnings(c.manifest.Releasing, c.plan)
	}
	dir, err := filepath.Abs(c.localRun.dir)
	if err != nil {
		return files.WrapError("find the pipeline's directory", err)
	}
	identity := c.plan.RunIdentity(c.params, files.ResolveLinks(dir))
	var adopted []string
	if c.manifest != nil && c.manifest.N > 0 {
		adoption := plan.Adoption{State: "the checkpoint", Pipeline: c.plan.Name, Saved: c.manifest.Identity, SkipsRows: true, Forced: opt.Reread, Dropped: opt.Dropped}
		if adopted, err = checkpoint.AdoptState(identity, adoption); err != nil {
			return err
		}
	}
	if c.manifest == nil || opt.Reread {
		c.manifest = c.manifest.successor(c.plan.Name)
		c.manifest.Rereading = opt.Reread
	}
	var warnings []string
	if opt.Dropped, warnings, err = c.manifest.CheckRun(c.layout, opt.Dropped); err != nil {
		return err
	}
	c.manifest.Releasing = checkpoint.ReleasableSources(c.plan)
	for _, warning := range slices.Concat(adopted, warnings, abandoned) {
		c.log().Warn(warning)
	}
	for i := range c.plan.Blocks {
		if b := &c.plan.Blocks[i]; b.Kind == plan.KindSink && b.Connector != nil {
			if err := c.opt.Connectors.Check(ctx, b, c.paths[b.Name]); err != nil {
				return &errs.Error{Kind: errs.KindOf(err), Op: "sink " + b.Name, Place: operator.BlockLocation(b, c.plan), Hint: errs.HintOf(err), Err: err}
			}
		}
	}
	c.manifest.Identity = identity
	c.manifest.Found = c.plan.Stream.InferredSources
	c.manifest.Adopt(c.layout, opt.Dropped)
	if opt.Accept {
		c.manifest.Recent = checkpoint.RecentCounts{Accepted: time.Now()}
	}
	return errors.Join(c.dir.commit(c.manifest, nil), c.dir.sweep(c.manifest))
}

// prepare creates the slices and the publishers of all outputs.
func (c *coordinator) prepare(ctx context.Context) (runs []*slice, publishers []*streaming.Publisher, err error) {
	c.makePipes()
	var names []string
	for i := 0; i < len(c.plan.Slices) && !c.plan.Slices[i].IsAuxiliary(); i++ {
		s := &c.plan.Slices[i]
		job, err := c.job(ctx, s, c.paths)
		if err != nil {
			return nil, publishers, err
		}
		job.Stream, names = c.stream(), append(names, s.Name)
		for _, name := range s.Blocks {
			b := c.plan.Find(name)
			if b.Flow != nil && b.Flow.AtLeastOnce {
				job.Stream.Direct[name] = c.publisher(b, job.Stream)
				publishers = append(publishers, job.Stream.Direct[name])
			}
			if err := c.checkInput(b, job.Inputs[name]); err != nil {
				return nil, publishers, err
			}
		}
		r, err := engine.New(job)
		if err != nil {
			return nil, publishers, err
		}
		runs = append(runs, &slice{run: r, job: job})
	}
	for i := range c.plan.Blocks {
		b := &c.plan.Blocks[i]
		group := c.plan.SinkGroup(b.Name)
		if !b.Kind.Output() || b.Flow != nil && b.Flow.AtLeastOnce || group[0] != b.Name {
			continue
		}
		p := c.publisher(b, c.stream(group...))
		for _, name := range group[1:] {
			p.Others = append(p.Others, c.publisher(c.plan.Find(name), p.Stream))
		}
		publishers = append(publishers, p)
	}
	c.round = checkpoint.NewRound(names)
	return runs, publishers, nil
}

// checkInput returns an error if the user has replaced a streaming source with a file (--input), and this run does
// not support the replacement. If the replacement is allowed, the file is read once, and then the source ends.
func (c *coordinator) checkInput(b *plan.Block, in files.Source) error {
	file, ok := in.(*files.FileSource)
	if !ok || !b.IsStreaming() || b.Flow.Polled {
		return nil
	}
	if file.Path != files.StdinPath && c.opt.Stream.State != "" || b.Format != jsonl.Def.Name && b.Format != csv.Def.Name {
		return errs.E(errs.Invalid, "run locally", "cannot checkpoint source %s when a file replaces it, because the file has no positions", b.Name).WithField("--input").WithHint("omit --state")
	}
	return nil
}

func (c *coordinator) publisher(b *plan.Block, s *streaming.Stream) *streaming.Publisher {
	p := &streaming.Publisher{Stream: s, Plan: c.plan, Block: b, URI: c.paths[b.Name], Log: c.log()}
	mode := files.ModeOf(c.plan, b)
	switch ledger := ledgerPath(b.Name, p.URI); {
	case b.Connector != nil:
		p.Target = c.opt.Connectors.Target(b)
	case p.URI == files.StdoutPath:
		if c.stdoutTargets[b.Name] == nil {
			c.stdoutTargets[b.Name] = &stdoutTarget{w: cmp.Or[io.Writer](c.opt.Stdout, os.Stdout)}
		}
		p.Target = c.stdoutTargets[b.Name]
	case len(b.Files) > 0:
		root, _ := files.RootOf(b, c.localRun.dir, c.params) // Paths has already reported any error
		p.URI, p.Target = "file://"+p.URI, numberedTarget{ledger: ledger, root: &root, mode: mode}
	case b.Flow != nil && b.Flow.Numbered:
		p.URI, p.Target = "file://"+p.URI, numberedTarget{ledger: ledger, mode: mode}
	default:
		p.Target = appendTarget{b.Name, p.URI, mode}
	}
	return p
}

func (c *coordinator) run(ctx context.Context, runs []*slice, publishers []*streaming.Publisher) error {
	g, ctx := errgroup.WithContext(ctx)
	var failure error // the first error of a slice
	failed := make(chan struct{})
	g.Go(func() error {
		if _, failure = runAll(ctx, runs); failure != nil {
			close(failed)
		}
		return nil
	})
	for _, p := range publishers {
		if p.Block.Flow == nil || !p.Block.Flow.AtLeastOnce {
			g.Go(func() error { return p.Run(ctx) })
		}
	}
	g.Go(func() error { return c.coordinate(ctx, failed) })
	err := g.Wait()
	return cmp.Or(failure, err)
}

// finalPublishTimeout is how long the sinks of a failed run get to publish the committed rows. The next run delivers
// any remaining rows.
const finalPublishTimeout = 10 * time.Second

var errSliceFailed = errors.New("a slice failed")

func (c *coordinator) hasPendingPublications() bool {
	return slices.ContainsFunc(c.links, func(l *localLink) bool { return c.manifest.Next(l.sinks...) != nil })
}

func (c *coordinator) coordinate(ctx context.Context, failed <-chan struct{}) error {
	var failedAt time.Time
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for stop, stopping := c.opt.Stream.Stop, false; ; {
		order, err := c.commitPending(ctx)
		if err != nil {
			return err
		}
		order.Stop, order.Drain = stopping, stopping && c.opt.Stream.Drain
		for _, l := range c.links {
			order.Publish, order.Finished = c.manifest.Next(l.sinks...), c.manifest.Finished && (len(l.sinks) == 0 || !c.manifest.Unpublished())
			select {
			case <-l.orders:
			default:
			}
			l.orders <- order
		}
		if c.manifest.Finished && !c.manifest.Unpublished() {
			return nil
		}
		if failed == nil && (!c.hasPendingPublications() || time.Since(failedAt) > finalPublishTimeout) {
			return errSliceFailed
		}
		select {
		case <-failed:
			failed, failedAt = nil, time.Now()
		case <-c.wake:
		case <-tick.C:
		case <-stop:
			stop, stopping = nil, true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// commitPending commits the reports of the slices and the receipts of the publishers, and returns the next order.
func (c *coordinator) commitPending(ctx context.Context) (order checkpoint.Order, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, previousBlobs, s := time.Now(), c.manifest.Blobs(), &c.manifest.Stream
	changed := len(c.receipts) > 0
	for _, r := range c.receipts {
		err = errors.Join(err, s.MarkPublished(now, r))
	}
	c.receipts = nil
	for _, l := range c.links { // This need not be durable, because the sink would refuse the publication again.
		s.Reopen(l.refused, l.sinks...)
	}
	if err == nil && len(c.round.Missing(s)) == 0 {
		reports := c.round.Reported(s)
		if c.manifest.Recent, c.quality, err = c.manifest.Recent.Evaluate(c.plan, now, reports); err != nil {
			return order, &QualityError{Err: err}
		}
		if err := c.dir.storePlan(ctx, s, c.opt.Stream.Compiled); err != nil {
			return order, err
		}
		changed, err = true, errors.Join(s.Commit(now, c.layout.States, reports), fault.Hit("local.commit.before"))
	}
	if err == nil && changed {
		c.warnOfRejected()
		if err = c.dir.commit(c.manifest, previousBlobs); err == nil && c.opt.Stream.Committed != nil {
			c.opt.Stream.Committed(s)
		}
	}
	return checkpoint.Order{Cut: c.round.Cut(s, now), Committed: s.N, StoreTime: c.round.StoreTime(s), CatchUp: s.SeeksCorrection(), MayRefuse: !s.Finished}, err
}

func (c *coordinator) log() *slog.Logger {
	return sdk.NewContext(context.Background(), c.opt.Log, nil, nil).Log()
}

// warnOfRejected logs the first rejected rows of each block, because the counts are shown only when the run ends.
func (c *coordinator) warnOfRejected() {
	for block, n := range c.manifest.Counts {
		for kind, rows := range n.Rejected {
			rows -= c.earlierCounts[block].Rejected[kind]
			if rows > 0 && !c.warned[block] {
				c.warned[block] = true
				c.log().Warn("rows were rejected; further rejections are counted but not logged", "block", block, "kind", kind, "rows", rows, "reason", n.TopReason)
			}
		}
	}
}

// result summarizes the work that this run has committed.
func (c *coordinator) result(runs []*slice) *Result {
	res := &Result{Counts: map[string]engine.Count{}, Usage: map[string]engine.Usage{}, Metrics: map[string][]sdk.Metric{}, Quality: c.quality, Checkpoint: c.manifest.N}
	for _, r := range runs {
		if m := r.job.Env.Ctx.Metrics(); m != nil {
			res.Metrics[r.job.Slice] = m
		}
		for name, u := range r.run.Usage() {
			res.Usage[name] = res.Usage[name].Merge(u)
		}
	}
	for _, b := range c.plan.Blocks {
		n, old := c.manifest.Counts[b.Name], c.earlierCounts[b.Name]
		count := engine.Count{In: n.In - old.In, Out: n.Out - old.Out, Bytes: n.Bytes - old.Bytes, Rejected: maps.Clone(n.Rejected)}
		for kind := range count.Rejected {
			count.Rejected[kind] -= old.Rejected[kind]
		}
		maps.DeleteFunc(count.Rejected, func(_ string, rows int64) bool { return rows == 0 })
		if len(count.Rejected) > 0 {
			count.Why, count.WhyRows = n.TopReason, min(n.TopReasonRows, slices.Max(slices.Collect(maps.Values(count.Rejected))))
		}
		res.Counts[b.Name] = count
		if b.Kind.Output() {
			res.Outputs = append(res.Outputs, Output{Block: b.Name, Path: c.paths[b.Name], Rows: count.Out, Bytes: count.Bytes})
		}
	}
	return res
}

// releaseTemporary releases the resources that external systems hold for this stream, such as replication slots, if
// the run has no checkpoint directory. No later run can resume such a stream.
func (c *coordinator) releaseTemporary(ctx context.Context) {
	for i := range c.plan.Blocks {
		b := &c.plan.Blocks[i]
		if b.Kind != plan.KindSource || !b.IsStreaming() || b.Flow.Polled || !usesConnector(b, c.opt.Inputs) {
			continue
		}
		source, err := c.opt.Connectors.Source(b, c.paths[b.Name])
		if err == nil {
			err = streaming.ReleaseStreams(ctx, source, c.manifest.ID)
		}
		if err != nil {
			c.log().Warn(streaming.ReleaseFailedWarning, "source", b.Name, "error", err)
		}
	}
}
