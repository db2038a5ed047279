package inprocess

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/plan"
)

// SlicesPlan returns a plan with n slices s0, s1, … in one region, each connected to the next. s0 reads the source
// "in", and the last slice writes the sink "out".
func SlicesPlan(n int, req plan.Requires, aff plan.Affinity) *plan.Plan {
	p := &plan.Plan{
		Version: 4, Name: "test", Herd: "analytics", Source: "test.dsl", CodeDigest: "sha256:c0de",
		Schemas: map[string]plan.Schema{"row": {Name: "row", Digest: "sha256:5c", Fields: []plan.Field{{Name: "a", Type: "string"}}}},
		Params:  []plan.Param{{Name: "min", Type: "float", Default: "15"}},
		Blocks:  []plan.Block{{Name: "in", Kind: plan.KindSource, URI: "file://in.jsonl", Format: "jsonl", Out: "row"}},
		Regions: []plan.Region{{}},
	}
	last := "in"
	blocks := []string{"in"}
	for i := range n {
		if i > 0 {
			b := fmt.Sprintf("b%d", i)
			p.Blocks = append(p.Blocks, plan.Block{Name: b, Kind: plan.KindStep, In: []string{"row"}, Out: "row", Step: &plan.Step{Kind: plan.StepFilter, Where: "true"}})
			p.Edges = append(p.Edges, plan.Edge{ID: len(p.Edges), From: last, To: b, Schema: "row", Remote: true})
			blocks, last = []string{b}, b
		}
		if i == n-1 {
			p.Blocks = append(p.Blocks, plan.Block{Name: "out", Kind: plan.KindSink, URI: "file://out.jsonl", Format: "jsonl", In: []string{"row"}})
			p.Edges = append(p.Edges, plan.Edge{ID: len(p.Edges), From: last, To: "out", Schema: "row"})
			blocks = append(blocks, "out")
		}
		name := fmt.Sprintf("s%d", i)
		p.Slices = append(p.Slices, plan.Slice{Name: name, Blocks: blocks, Requires: req, Affinity: aff})
		p.Regions[0].Slices = append(p.Regions[0].Slices, name)
	}
	return p
}

// BundleOf validates a plan and returns a bundle that contains it.
func BundleOf(t *testing.T, p *plan.Plan) []byte {
	t.Helper()
	if err := p.Validate(); err != nil {
		t.Fatal(err)
	}
	data, err := json.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	return BundleWith(t, data)
}

// BundleWith returns a bundle whose plan.json contains data.
func BundleWith(t *testing.T, data []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := w.WriteHeader(&tar.Header{Name: "plan.json", Mode: 0o644, Size: int64(len(data))}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// NodesOf maps the names of a run's slices to their nodes.
func NodesOf(r *v1.Run) map[string]string {
	out := map[string]string{}
	for _, reg := range r.Regions {
		for _, s := range reg.Slices {
			out[s.Name] = s.Node
		}
	}
	return out
}

// Runs returns the operator's run client.
func (c *Cluster) Runs() v1.RunServiceClient { return v1.NewRunServiceClient(c.Operator()) }

// Request uploads a bundle with p and a one-row input to the herd "analytics". It returns the request that submits
// them, without sending it.
func (c *Cluster) Request(p *plan.Plan) *v1.SubmitRunRequest {
	c.T.Helper()
	api := c.Operator()
	digest, err := uploadWithRetry(c.Context(), api, "analytics", BundleOf(c.T, p))
	if err != nil {
		c.T.Fatal(err)
	}
	input := []byte(`{"a":"1"}` + "\n")
	in, err := uploadWithRetry(c.Context(), api, "analytics", input)
	if err != nil {
		c.T.Fatal(err)
	}
	return &v1.SubmitRunRequest{
		Herd: "analytics", BundleDigest: digest, RequestId: apiclient.NewRequestID(),
		Inputs: []*v1.RunInput{{Block: "in", Digest: in, Size: int64(len(input)), File: "in.jsonl"}},
	}
}

// Submit submits a plan to the herd "analytics".
func (c *Cluster) Submit(p *plan.Plan) *v1.Run {
	c.T.Helper()
	run, err := c.Runs().Submit(c.Context(), c.Request(p))
	if err != nil {
		c.T.Fatal(err)
	}
	return run
}

// AwaitRun watches a run, across leader changes, until fn returns true. It fails the test if the run finishes or
// c.Timeout passes first. what describes the condition in the failure message.
func (c *Cluster) AwaitRun(id, what string, fn func(*v1.Run) bool) *v1.Run {
	c.T.Helper()
	ctx := c.Context()
	var last *v1.Run
	for ctx.Err() == nil {
		w, err := c.Runs().Watch(ctx, &v1.WatchRunRequest{Id: id})
		for err == nil {
			var r *v1.Run
			if r, err = w.Recv(); err == nil {
				last = r
				if fn(r) {
					return r
				}
			}
		}
		if !errors.Is(err, io.EOF) {
			c.T.Logf("watch %s: %v", id, err)
		}
		if last != nil && (last.State == "failed" || last.State == "cancelled" || last.State == "succeeded") {
			break
		}
	}
	c.T.Fatalf("run %s never met the condition (%s); last seen: %v", id, what, last)
	return nil
}

// WaitSucceeded waits until a run has succeeded.
func (c *Cluster) WaitSucceeded(id string) *v1.Run {
	c.T.Helper()
	return c.AwaitRun(id, "succeeded", func(r *v1.Run) bool { return r.State == "succeeded" })
}

// WaitRunning waits until a run is running.
func (c *Cluster) WaitRunning(id string) *v1.Run {
	c.T.Helper()
	return c.AwaitRun(id, "ran", func(r *v1.Run) bool { return r.State == "running" })
}
