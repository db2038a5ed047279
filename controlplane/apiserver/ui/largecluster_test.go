package ui_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

const manyNodes, manyJobs = 5000, 50_000

// syntheticNodes replaces the list of nodes.
type syntheticNodes struct{ v1.NodeServiceServer }

func (syntheticNodes) List(context.Context, *v1.ListNodesRequest) (*v1.ListNodesResponse, error) {
	out := &v1.ListNodesResponse{}
	for i := range int64(manyNodes) {
		n := &v1.Node{
			Name: fmt.Sprintf("gpu%04d", i), Role: "worker", State: "ready",
			Capacity: &v1.Resources{MilliCpu: 64_000}, Allocated: &v1.Resources{MilliCpu: min(64_000, i/125*7%11*12_000)},
		}
		if i%400 == 7 {
			n.State, n.DrainReason = "unhealthy", "GPU 3 has fallen off the bus"
		}
		out.Nodes = append(out.Nodes, n)
	}
	return out, nil
}

// syntheticUtilization has a week of history, with one outage.
type syntheticUtilization struct{ v1.UtilizationServiceServer }

func (syntheticUtilization) Get(context.Context, *v1.GetUtilizationRequest) (*v1.GetUtilizationResponse, error) {
	out := &v1.GetUtilizationResponse{StepSeconds: 3600}
	now := time.Now().Unix()
	for hour := range int64(168) {
		busy := math.Round(manyNodes * (0.75 + 0.2*math.Sin(float64(hour)*math.Pi/12)))
		out.Cluster = &v1.Utilization{
			Time: now - 3600*(167-hour), Nodes: manyNodes, ReadyNodes: manyNodes - 13, Cpus: 64 * manyNodes, AllocatedCpus: 60 * busy, Memory: manyNodes << 39, AllocatedMemory: busy * (1 << 38),
			Gpus: 8 * manyNodes, AllocatedGpus: 8 * busy, RunningJobs: 2 * busy, PendingJobs: float64(300 * hour),
		}
		out.History = append(out.History, out.Cluster)
	}
	out.History, out.Partitions = slices.Delete(out.History, 60, 66), map[string]*v1.Utilization{"gpu": out.Cluster}
	return out, nil
}

func withSyntheticNodes(all service.Set) {
	for i, d := range all {
		all[i].New = func(h *service.Host, r *runs.Manager) any {
			switch s := d.New(h, r).(type) {
			case v1.NodeServiceServer:
				return syntheticNodes{s}
			case v1.UtilizationServiceServer:
				return syntheticUtilization{s}
			default:
				return s
			}
		}
	}
}

// The pages stay small with 50,000 submitted jobs, an array of a million elements, and 5,000 nodes.
//
//test:covers controlplane/apiserver/ui/static internal/overview
func TestPagesOfALargeCluster(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const batch, maxBytes = 50, 78_000 // page.js and page.css bring a page to 100 KB
	s := newJobSite(t, withSyntheticNodes)
	s.fill()
	s.sbatch(ada, &v1.JobSpec{Name: "million", Array: "0-999999"})
	for from := 0; from < manyJobs; from += batch {
		req := &v1.SubmitManyJobsRequest{}
		for i := from; i < from+batch; i++ {
			req.Jobs = append(req.Jobs, jobRequest(uint32(ada+i%3), &v1.JobSpec{Name: fmt.Sprint("simulation-", i), CpusPerTask: int32(1 + i%4)}))
		}
		s.must(s.jobs.SubmitMany(s.Context(), req))
	}
	// The first listing fills the leader's cache. On a busy machine, that takes longer than a page may wait.
	listing, err := s.jobs.List(t.Context(), &v1.ListJobsRequest{Brief: true, SizeColumns: true})
	for err == nil {
		_, err = listing.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	operator := s.login(s.operator)
	for _, view := range [][2]string{
		{"queue", "1\u202f050\u202f998 pending"},
		{"queue?sort=name&after=50000", "simulation-9999"},
		{"queue?user=eve", "of 16\u202f667"},
		{"queue?q=SIMULATION-4999", "11 pending"},
		{"jobs/40000", "Why it is waiting"},
		{"cluster?hours=168", "Each square is 25 nodes"},
		{"nodes?state=unhealthy", "gpu4807"},
	} {
		start := time.Now()
		_, body := operator.Do(http.MethodGet, "/ui/"+view[0], nil)
		t.Logf("%6d bytes in %4d ms: %s", len(body), time.Since(start).Milliseconds(), view[0])
		if len(body) > maxBytes || !strings.Contains(body, view[1]) {
			t.Errorf("%s: %d bytes, want %q:\n%.4000s", view[0], len(body), view[1], body)
		}
	}

	b := servers.Browse(t, s.Context())
	b.Open(s.url + "cluster?hours=168")
	b.Enter("#key", s.operator)
	b.Wait("document.querySelector('.chart .area').getAttribute('d').match(/M/g).length === 2") // the outage is a gap
	b.CheckLayout("cluster-large")
	b.Open(s.url + "queue")
	b.CheckLayout("queue-large")
	b.Enter("a[rel=last]", "")
	b.WaitForText(".pages", "to 50\u202f005 of 50\u202f005")
	b.CheckNoErrors(s.url)
}
