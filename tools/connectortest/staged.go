package connectortest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/wait"
)

// StagedRuns runs pipelines with staged sinks as tiny tasks, and does what the control plane would do after a failure.
// It fails calls before and after they reach the connector, and kills workers and the coordinator. Its proxy kills
// the connectors while they wait for a response.
type StagedRuns struct {
	// Endpoint is the URL of the proxy, which the sinks must use.
	Endpoint string
	// Injected counts the failures so far, by kind.
	Injected map[string]int
	// Copy is the part of the last run's sink, if that sink keeps a copy and was published.
	Copy []byte

	t           *testing.T
	connections atomic.Int64 // that are open at the proxy

	mu     sync.Mutex
	random *rand.Rand
	budget int // the failures that the current run may still get
	calls  map[*context.CancelFunc]bool
}

// A run and its checks cost far more than a failure, so each run gets many.
const (
	failuresPerRun = 40
	failureRate    = 0.16
)

var errInjected = errs.E(errs.Unavailable, "", "injected failure")

// NewStagedRuns starts a proxy for the server at a URL.
func NewStagedRuns(t *testing.T, server string) *StagedRuns {
	t.Helper()
	target, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	s := &StagedRuns{t: t, Injected: map[string]int{}, calls: map[*context.CancelFunc]bool{}}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(*http.Response) error {
		s.maybeKillConnectors()
		return nil
	}
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context())) // The server finishes what a killed client has sent.
		defer cancel()
		proxy.ServeHTTP(w, r.WithContext(ctx))
	}))
	front.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			s.connections.Add(1)
		case http.StateClosed:
			s.connections.Add(-1)
		}
	}
	front.Start()
	t.Cleanup(front.Close)
	s.Endpoint = front.URL
	return s
}

// strikes reports whether a failure of some kind is injected now.
func (s *StagedRuns) strikes(kind string, rate float64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.budget == 0 || s.random.Float64() >= rate {
		return false
	}
	s.budget--
	s.Injected[kind]++
	return true
}

func (s *StagedRuns) maybeKillConnectors() {
	if !s.strikes("during a request", failureRate/8) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for cancel := range s.calls {
		(*cancel)()
	}
}

// call makes a call to a connector, which may fail before, during or after its work.
func (s *StagedRuns) call(ctx context.Context, operation string, rate float64, do func(context.Context) error) error {
	if s.strikes("before "+operation, rate) {
		return errInjected
	}
	killable, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	s.calls[&cancel] = true
	s.mu.Unlock()
	err := do(killable)
	s.mu.Lock()
	delete(s.calls, &cancel)
	s.mu.Unlock()
	if killable.Err() != nil || err == nil && s.strikes("after "+operation, rate) {
		return errInjected
	}
	return err
}

// Compile compiles a pipeline, and checks that its sinks are staged. With keepsCopy, they get plan.Staging.KeepsCopy,
// which only stored plans have.
func (s *StagedRuns) Compile(dir, dsl string, keepsCopy bool) *plan.Plan {
	s.t.Helper()
	r, err := compile.Source(s.t.Context(), dir, "t.dsl", []byte(dsl))
	if err != nil {
		s.t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		s.t.Fatal(r.Diags.Render())
	}
	for _, b := range r.Plans[0].Blocks {
		if b.Kind != plan.KindSink {
			continue
		}
		if !b.IsStaged() {
			s.t.Fatalf("a sink is not staged:\n%s", dsl)
		}
		b.Connector.Staging.KeepsCopy = keepsCopy
	}
	return r.Plans[0]
}

// Run runs a plan that has one slice. The seed selects the cluster and the failures, although their order depends on timing.
func (s *StagedRuns) Run(p *plan.Plan, dir string, seed uint64) (_ *local.Result, err error) {
	s.mu.Lock()
	s.random, s.budget, s.Copy = rand.New(rand.NewPCG(seed, 1)), failuresPerRun, nil
	s.mu.Unlock()
	r := &stagedRun{StagedRuns: s, Connectors: &connect.Connectors{Plan: p, Log: io.Discard}, seed: seed}
	defer func() { err = errors.Join(err, r.Close()) }()
	opt := local.Options{Connectors: r, TempDir: s.t.TempDir(), Workers: 2, Memory: 64 << 20, RunSlice: r.runSlice}
	return local.Run(s.t.Context(), p, dir, nil, stock.Program(), opt)
}

// stagedRun implements local.Connectors for one run.
type stagedRun struct {
	*StagedRuns
	*connect.Connectors
	seed      uint64
	manifests taskstest.Manifests
	isRefused atomic.Bool // all further calls of Stage fail
}

// runSlice makes attempts until one ends without an injected failure. A quarter of the runs are not divided.
func (r *stagedRun) runSlice(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
	for {
		outcome, err := r.attempt(ctx, job)
		if err == nil || errs.KindOf(err) != errs.Unavailable || r.t.Context().Err() != nil {
			return outcome, err
		}
		r.mu.Lock()
		r.Injected["restarts"]++
		exhausted := r.budget == 0
		r.mu.Unlock()
		if exhausted {
			return r.attempt(ctx, job)
		}
	}
}

func (r *stagedRun) attempt(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
	ctx, kill := context.WithCancelCause(ctx)
	defer kill(nil)
	stage := job.Stage
	job.Stage = func(ctx context.Context, sink *plan.Block, chunks []connector.Chunk) ([]connector.Receipt, error) {
		if r.strikes("coordinator", failureRate/16) {
			kill(errInjected)
		}
		return stage(ctx, sink, chunks)
	}
	if r.seed%4 == 0 {
		whole, err := engine.New(job)
		if err != nil {
			return nil, err
		}
		return whole.Run(ctx)
	}
	cluster := &taskstest.Cluster{Workers: int(r.seed % 4), Tasks: 10, FailureRate: 0.01, Deaths: 2, DeathRate: 0.02, Seed: r.seed}
	outcome, err := r.manifests.RunSlice(ctx, cluster, job)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Injected["workers and shuffles"] += cluster.Injected
	return outcome, err
}

// Check implements local.Connectors. It leaves out the check, so that no failure hits it.
func (r *stagedRun) Check(context.Context, *plan.Block, string) error { return nil }

// Stage implements local.Connectors.
func (r *stagedRun) Stage(ctx context.Context, b *plan.Block, uri, id string, chunks []connector.Chunk) (receipts []connector.Receipt, err error) {
	if r.isRefused.Load() || b.KeepsCopy() && r.strikes("staging is refused", failureRate/16) {
		r.isRefused.Store(true)
		return nil, errs.E(errs.Invalid, "", "injected refusal")
	}
	err = r.call(ctx, "staging", failureRate, func(ctx context.Context) (err error) {
		receipts, err = r.Connectors.Stage(ctx, b, uri, id, chunks)
		return err
	})
	return receipts, err
}

// Publish implements local.Connectors.
func (r *stagedRun) Publish(ctx context.Context, b *plan.Block, uri, id string, parts []files.PartFile) ([]connector.Refused, error) {
	if b.KeepsCopy() {
		return nil, r.publishWithCopy(ctx, b, uri, id, parts[0])
	}
	return nil, r.repeat(ctx, "the commit", r.publishing(b, uri, id, parts[0]))
}

func (r *stagedRun) publishing(b *plan.Block, uri, id string, part files.PartFile) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := r.Connectors.Publish(ctx, b, uri, id, []files.PartFile{part})
		return err
	}
}

// maxSingleRequest is the size up to which Publish writes an object with one request. If it is killed while it writes a
// larger one, it leaves an upload that only a lifecycle rule removes.
const maxSingleRequest = 8 << 20

// publishWithCopy commits the manifest. If there is none, or the commit is given up, it publishes the copy instead.
func (r *stagedRun) publishWithCopy(ctx context.Context, b *plan.Block, uri, id string, copied files.PartFile) (err error) {
	if r.Copy, err = io.ReadAll(io.NewSectionReader(copied.File, 0, copied.Size)); err != nil {
		return err
	}
	if manifest := r.manifests.Of(b.Name); len(manifest) > 0 {
		f, err := os.CreateTemp(r.t.TempDir(), "manifest")
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err := f.Write(manifest); err != nil {
			return err
		}
		commit := r.publishing(b, uri, id, files.PartFile{File: f, Size: int64(len(manifest)), IsManifest: true})
		if !r.strikes("the commit is given up", failureRate) {
			return r.repeat(ctx, "the commit", commit)
		}
		if err := r.settle(); err != nil {
			return err
		}
		if err := r.call(ctx, "the commit", 0.5, commit); err != nil && err != error(errInjected) {
			return err
		}
	}
	if publish := r.publishing(b, uri, id, copied); copied.Size > maxSingleRequest {
		err = errors.Join(r.settle(), publish(ctx))
	} else {
		err = r.repeat(ctx, "publishing the copy", publish)
	}
	return errors.Join(err, r.Abort(ctx, b, uri, id))
}

// Abort implements local.Connectors.
func (r *stagedRun) Abort(ctx context.Context, b *plan.Block, uri, id string) error {
	return r.repeat(ctx, "the abort", func(ctx context.Context) error { return r.Connectors.Abort(ctx, b, uri, id) })
}

// repeat makes a call until it meets no injected failure.
func (r *stagedRun) repeat(ctx context.Context, operation string, do func(context.Context) error) error {
	for {
		if err := r.settle(); err != nil {
			return err
		}
		if err := r.call(ctx, operation, 4*failureRate, do); err != error(errInjected) {
			return err
		}
	}
}

// settle ends all connectors, and waits until the server has answered their last requests.
func (r *stagedRun) settle() error {
	if err := r.Close(); err != nil {
		return err
	}
	// The proxy accepts connections in order, so it has seen all earlier ones once it has closed this one.
	probe, err := net.Dial("tcp", r.Endpoint[len("http://"):])
	if err != nil {
		return err
	}
	_, err = io.WriteString(probe, "OPTIONS * HTTP/1.0\r\n\r\n")
	if err == nil {
		_, err = io.Copy(io.Discard, probe)
	}
	if err := errors.Join(err, probe.Close()); err != nil {
		return err
	}
	return wait.Until(r.t.Context(), "the proxy's connections to close", func() error {
		if n := r.connections.Load(); n > 0 {
			return fmt.Errorf("%d are open", n)
		}
		return nil
	})
}
