package markers

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/redact"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// The prefixes of the names of pipelines that behave like a careless step. It prints a value that it has read, and its secrets.
const (
	printsToLog   = "printing"
	printsInError = "failing"
)

// worker runs plans of one slice.
type worker struct {
	site  *site
	agent *inprocess.Agent

	mu      sync.Mutex
	printed string            // the value that careless steps print
	logs    map[string]string // by run
}

func startWorker(s *site) *worker {
	w := &worker{site: s, agent: s.Worker("w1", inprocess.NewLiveSet()), logs: map[string]string{}}
	w.agent.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		exit, err := w.work(ctx, as)
		if err != nil {
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "failed", Kind: "invalid", Message: err.Error()}}
		}
		return exit
	}
	w.agent.Log = func(req *v1.LogRequest) string {
		w.mu.Lock()
		defer w.mu.Unlock()
		if req.Stream != "stderr" {
			return ""
		}
		return w.logs[req.GetKey().GetRun()]
	}
	w.agent.Start()
	s.WaitReady("w1")
	return w
}

func (w *worker) setPrinted(value string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.printed = value
}

func (w *worker) work(ctx context.Context, as *v1.SliceAssignment) (exit inprocess.Exit, _ error) {
	bundle, err := w.site.download(ctx, as.BundleDigest)
	if err != nil {
		return exit, err
	}
	p, _, err := artifacts.ReadPlan(bytes.NewReader(bundle))
	if err != nil {
		return exit, err
	}
	if err := w.printCarelessly(ctx, as, p.Name); err != nil {
		return exit, err
	}
	dir, err := os.MkdirTemp("", "markers")
	if err != nil {
		return exit, err
	}
	defer os.RemoveAll(dir)
	if err := w.useFiles(ctx, as, p, dir); err != nil {
		return exit, err
	}
	return execute(ctx, p, dir, as.Params)
}

func (w *worker) printCarelessly(ctx context.Context, as *v1.SliceAssignment, pipeline string) error {
	if len(as.Secrets) == 0 {
		return nil
	}
	grant, err := v1.NewAgentServiceClient(w.agent.API).SliceGrant(ctx, &v1.SliceGrantRequest{Key: as.Key})
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	text := redact.New(grant.Secrets).From(fmt.Sprintf("%s %s", w.printed, grant.Secrets[secretPath]))
	if strings.HasPrefix(pipeline, printsInError) {
		return fmt.Errorf("step failed: %s", text)
	}
	w.logs[as.Key.Run] = text
	return nil
}

// useFiles changes the sources and sinks of a plan to files in dir.
func (w *worker) useFiles(ctx context.Context, as *v1.SliceAssignment, p *plan.Plan, dir string) error {
	p.Slices[0].Secrets = nil
	for i := range p.Blocks {
		b := &p.Blocks[i]
		b.Secrets, b.Appends, b.TableVersion, b.TableColumns = nil, false, 0, nil
		for j := range b.Quality {
			b.Quality[j].Blocking = false // The control plane decides.
		}
		if b.Kind == plan.KindSink {
			b.URI = "file://" + b.Name
		}
	}
	for i, in := range as.Inputs {
		digests, err := w.filesOf(ctx, as.Key.Run, in)
		if err != nil {
			return err
		}
		b := p.Find(in.Block)
		b.URI = fmt.Sprintf("file://in%d-*.%s", i, b.Format)
		for j, digest := range digests {
			content, err := w.site.download(ctx, digest)
			if err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("in%d-%d.%s", i, j, b.Format)), content, 0o600); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *worker) filesOf(ctx context.Context, run string, in *v1.InputFile) (digests []string, _ error) {
	if !in.Table {
		return []string{in.Digest}, nil
	}
	list, err := v1.NewTableServiceClient(w.agent.API).Files(ctx, &v1.TableFilesRequest{Run: run, Block: in.Block})
	for _, f := range list.GetFiles() {
		digests = append(digests, f.Digest)
	}
	return digests, err
}

func execute(ctx context.Context, p *plan.Plan, dir string, params map[string]string) (exit inprocess.Exit, _ error) {
	counts := map[string]*v1.BlockCount{}
	runSlice := func(ctx context.Context, job engine.Job) (*engine.Outcome, error) { // A local run's result lacks the measures.
		run, err := engine.New(job)
		if err != nil {
			return nil, err
		}
		outcome, err := run.Run(ctx)
		if err != nil {
			return nil, err
		}
		for block, c := range outcome.Counts {
			counts[block] = &v1.BlockCount{In: c.In, Out: c.Out, Rejected: c.Rejected, Why: c.Why, WhyRows: c.WhyRows, Measures: c.Measures, FirstRows: c.FirstRows}
		}
		return outcome, nil
	}
	result, err := local.Run(ctx, p, dir, params, stock.Program(), local.Options{Workers: 1, TempDir: dir, RunSlice: runSlice})
	if err != nil {
		return exit, err
	}
	parts := map[string]string{}
	for _, out := range result.Outputs {
		content, err := os.ReadFile(out.Path)
		if err != nil {
			return exit, err
		}
		parts[out.Block] = string(content)
	}
	exit = inprocess.Success(parts)
	exit.Counts = counts
	return exit, nil
}
