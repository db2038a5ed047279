package jobs_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/agent/systems"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// rack is a real control node with simulated workers. The workers' joins, sessions, leases and root file system
// caches are real, but they reach each other through function calls.
type rack struct {
	*jobQueue
	peers   sync.Map      // maps a worker's address to its http.Handler
	sent    atomic.Int64  // bytes of the root file system that the control node has sent
	started atomic.Int32  // the number of jobs whose worker has fetched the root file system
	fetch   chan struct{} // closed when the workers may fetch the root file system
	finish  chan struct{}
}

func (r *rack) RoundTrip(req *http.Request) (*http.Response, error) {
	peer, ok := r.peers.Load(req.URL.Hostname())
	if !ok {
		return nil, errors.New("no such host")
	}
	w := httptest.NewRecorder()
	peer.(http.Handler).ServeHTTP(w, req)
	return w.Result(), nil
}

type simMount struct{}

func (simMount) Root() string { return "" }

func (simMount) Close() error { return nil }

func (simMount) Damaged() (bool, error) { return false, nil }

// download fetches a blob from the control nodes, as an agent does.
func (r *rack) download(ctx context.Context, a *inprocess.Agent, digest string, offset int64, w io.Writer) error {
	stream, err := v1.NewArtifactServiceClient(a.API).Download(ctx, &v1.DownloadBlobRequest{Digest: digest, Offset: offset})
	for err == nil {
		var m *v1.DownloadBlobResponse
		if m, err = stream.Recv(); err == nil {
			r.sent.Add(int64(len(m.Data)))
			_, err = w.Write(m.Data)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// boot starts the agent of a worker that has joined.
func (r *rack) boot(n *inprocess.Node, address string, live *inprocess.LiveSet) {
	a := r.NewAgent(n, live)
	cache := systems.New(systems.Config{
		Dir: n.Dir + "/systems", Leader: v1.NewSystemServiceClient(a.API), Peers: &http.Client{Transport: r},
		Download: func(ctx context.Context, digest string, offset int64, w io.Writer) error {
			return r.download(ctx, a, digest, offset, w)
		},
		Mount: func(string, *v1.SystemVersion) (systems.Mount, error) { return simMount{}, nil },
		Rate:  func() int64 { return 0 }, EnsureSpace: func(int64) error { return nil }, InUse: func() []*v1.SystemVersion { return nil },
		TimeScale: 1, Log: slog.New(slog.DiscardHandler),
	})
	mux := http.NewServeMux()
	mux.Handle(systems.Route, cache)
	r.peers.Store(address, mux)
	a.Systems, a.Addresses, a.Capacity.MilliCpu = true, []string{address}, 1800
	a.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		l, err := v1.NewJobServiceClient(a.API).Launch(ctx, &v1.LaunchJobRequest{Key: as.Key})
		if err == nil {
			_, err = cache.Await(ctx, l.System.Digest)
		}
		if err != nil {
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "launch_failed", Message: err.Error()}}
		}
		r.started.Add(1)
		select {
		case <-r.finish:
		case <-ctx.Done():
		}
		return inprocess.Success(nil)
	}
	a.Start()
	var running sync.WaitGroup
	r.T.Cleanup(running.Wait)
	running.Go(func() {
		select {
		case <-r.fetch:
			cache.Run(r.T.Context())
		case <-r.T.Context().Done():
		}
	})
}

// bootRack queues one job per worker and joins the workers to the cluster, at most concurrency at a time. Then all
// workers fetch the root file system at the same time. Every job keeps running until all workers have the root file
// system. If a worker's lease expires in the meantime, its job restarts and the test fails.
//
// bootRack returns the number of copies of the root file system that the control node sent.
func bootRack(t *testing.T, workers, concurrency int) (copies int64) {
	c := inprocess.New(t)
	c.Timeout, c.Leases = 5*time.Minute, runs.DefaultTiming(1)
	c.Bootstrap()
	c.PutHerd("analytics", &v1.Resources{})
	r := &rack{jobQueue: &jobQueue{Cluster: c, jobs: v1.NewJobServiceClient(c.AsNode(c.Nodes["n1"].NodeDir()))}, fetch: make(chan struct{}), finish: make(chan struct{})}
	content := make([]byte, 64*system.BlockSize)
	rand.Read(content)
	digest, err := inprocess.Upload(c.Context(), c.Operator(), system.Owner, content)
	r.must(err)
	version := &v1.SystemVersion{Digest: digest, RootHash: strings.Repeat("0", 64), Blocks: 1}
	r.must(inprocess.ErrOf(v1.NewSystemServiceClient(c.Operator()).Put(c.Context(), &v1.PutSystemRequest{Name: "debian", Version: version})))
	r.must(inprocess.ErrOf(v1.NewSiteServiceClient(c.Operator()).Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{
		Users:      []*v1.User{{Name: "ada", Uid: ada, Gid: 100, Home: "/home/ada", Herds: []string{"analytics"}}},
		Mounts:     []*v1.Mount{{Name: "home", Path: "/home", Nfs: "filer:/home"}},
		Partitions: []*v1.Partition{{Name: "batch", Selector: feature.NodeSystems, System: "debian", IsDefault: true, MemoryPerCpu: 64 << 20, MilliCpu: 1000}},
	}})))
	r.must(inprocess.ErrOf(v1.NewNodeServiceClient(c.Operator()).Label(c.Context(), &v1.LabelNodeRequest{Name: "n1", Set: map[string]string{"submit-host": "true"}})))

	nodes, live := make([]*inprocess.Node, workers), inprocess.NewLiveSet()
	for i := range nodes {
		name := fmt.Sprint("w", i)
		nodes[i] = &inprocess.Node{Name: name, Dir: t.TempDir(), Config: nodecfg.Config{
			Cluster: "test", Node: name, Role: nodecfg.RoleWorker, Join: []string{r.ProxyFor(i)}, Token: c.CreateToken(name, string(nodecfg.RoleWorker)).GetToken(), CA: c.RootPin(), TimeScale: 1,
		}}
	}
	ctx := c.Context()
	join := func(i int) error {
		_, err := apiclient.Join(ctx, nodes[i].JoinOptions())
		for (errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Timeout)) && ctx.Err() == nil { // retry, as PID 1 does
			_, err = apiclient.Join(ctx, nodes[i].JoinOptions())
		}
		if err == nil {
			r.boot(nodes[i], fmt.Sprintf("10.0.%d.%d", i/200, 1+i%200), live)
		}
		return err
	}
	r.must(join(0)) // Join one worker first, because a partition without nodes does not accept jobs.
	c.WaitReady("w0")
	id := r.sbatch(&v1.JobSpec{Exclusive: true, Array: fmt.Sprint("1-", workers)})
	var joining errgroup.Group
	joining.SetLimit(concurrency)
	for i := 1; i < workers; i++ {
		joining.Go(func() error { return join(i) })
	}
	r.must(joining.Wait())
	close(r.fetch)
	c.Eventually("all jobs started", func() error {
		if n := int(r.started.Load()); n < workers {
			return fmt.Errorf("only %d have started", n)
		}
		return nil
	})
	for _, j := range r.listJobs(ada, id) {
		if j.State != "RUNNING" || j.Restarts > 0 {
			t.Errorf("element %s is %s after %d restarts: %s", j.Indexes, j.State, j.Restarts, j.Reason)
		}
	}
	close(r.finish)
	c.Eventually("all jobs ended", func() error {
		for _, j := range r.listJobs(ada, id) {
			if j.State != "COMPLETED" {
				return fmt.Errorf("element %s is %s", j.Indexes, j.State)
			}
		}
		return nil
	})
	live.Check(t)
	if live.Started() != workers {
		t.Errorf("%d jobs took %d attempts, want one attempt each", workers, live.Started())
	}
	return r.sent.Load() / int64(len(content))
}

func TestFiftyNodesBootAtOnce(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	if copies := bootRack(t, 50, 50); copies > 12 {
		t.Errorf("the control node sent %d copies of the root file system, want at most 12", copies)
	}
}

// The workers join a few at a time, because in this test their TLS handshakes run on the same CPUs as the control
// node.
//
//test:covers controlplane/runs controlplane/services/systems agent/systems controlplane/apiserver/* tools/testcluster/inprocess
func TestFiveHundredNodesKeepTheirLeases(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	if copies := bootRack(t, 500, 16); copies > 500/20 {
		t.Errorf("the control node sent %d copies of the root file system, want at most 25", copies)
	}
}
