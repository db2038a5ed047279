package tables_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testcluster/tablemodel"
)

const herd = "analytics"

// site is a cluster whose slices write the parameter "text" to every sink, followed by the content of their tables.
type site struct {
	*inprocess.Cluster
	agent *inprocess.Agent
	mu    sync.Mutex
	// gates holds, by text, channels that slices wait for. failing holds the texts for which slices fail.
	gates   map[string]chan struct{}
	failing map[string]bool
	// transform, if set, computes the output of a slice from the content of its tables.
	transform func(params map[string]string, input string) (output string, ok bool)
}

func newSite(c *inprocess.Cluster) *site {
	s := &site{Cluster: c, gates: map[string]chan struct{}{}, failing: map[string]bool{}}
	s.agent = c.Worker("w1", inprocess.NewLiveSet())
	s.agent.Work = s.work
	s.agent.Start()
	c.WaitReady("w1")
	return s
}

func (s *site) work(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
	text := as.Params["text"]
	s.mu.Lock()
	gate, fails, transform := s.gates[text], s.failing[text], s.transform
	s.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
		}
	}
	for _, in := range as.Inputs {
		if !in.Table {
			continue
		}
		content, err := s.read(ctx, as.Key.Run, in.Block)
		if err != nil {
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "launch_failed", Kind: "unavailable", Message: err.Error()}}
		}
		text += content
	}
	if transform != nil {
		output, ok := transform(as.Params, strings.TrimPrefix(text, as.Params["text"]))
		text, fails = output, !ok
	}
	if fails {
		return inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 1, Kind: "invalid", Message: "injected"}}
	}
	parts := map[string]string{}
	for _, block := range as.Outputs {
		parts[block] = text
	}
	return inprocess.Success(parts)
}

func (s *site) read(ctx context.Context, run, block string) (text string, _ error) {
	resp, err := v1.NewTableServiceClient(s.agent.API).Files(ctx, &v1.TableFilesRequest{Run: run, Block: block})
	for _, f := range resp.GetFiles() {
		content, err := s.Download(f.Digest)
		if err != nil {
			return "", err
		}
		text += content
	}
	return text, err
}

// hold makes the slices with the given text wait until release is called.
func (s *site) hold(text string) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	gate := make(chan struct{})
	s.gates[text] = gate
	return func() { close(gate) }
}

func (s *site) setFailing(text string, fails bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failing[text] = fails
}

type pipeline = tablemodel.Pipeline

func (s *site) tables() v1.TableServiceClient { return v1.NewTableServiceClient(s.Operator()) }

func (s *site) schedules() v1.ScheduleServiceClient { return v1.NewScheduleServiceClient(s.Operator()) }

func (s *site) run(p pipeline) *v1.Run {
	s.T.Helper()
	return s.WaitSucceeded(s.Submit(p.Plan()).Id)
}

func (s *site) replace(table, text string) *v1.Run {
	s.T.Helper()
	return s.run(pipeline{Text: text, Writes: []string{table}})
}

func (s *site) append(table, text string) *v1.Run {
	s.T.Helper()
	return s.run(pipeline{Text: text, Writes: []string{table}, Appends: true})
}

// outputOf returns what a run wrote.
func (s *site) outputOf(run *v1.Run) string {
	s.T.Helper()
	content, err := s.Download(run.Outputs[0].Parts[0].Digest)
	if err != nil {
		s.T.Fatal(err)
	}
	return content
}

// expect checks the content of a version, as a run reads it.
func (s *site) expect(table string, version int, want string) {
	s.T.Helper()
	if got := s.outputOf(s.run(pipeline{Reads: []string{table}, Version: version})); got != want {
		s.T.Errorf("version %d of %s = %q, want %q", version, table, got, want)
	}
}

func (s *site) history(table string) []*v1.TableVersion {
	s.T.Helper()
	resp, err := s.tables().History(s.Context(), &v1.TableHistoryRequest{Herd: herd, Name: table})
	if err != nil {
		s.T.Fatal(err)
	}
	return resp.Versions
}

// expectEnd waits until a run has ended in a state, for a reason that contains want.
func (s *site) expectEnd(id, state, want string) {
	s.T.Helper()
	run := s.AwaitRun(id, "ended", func(r *v1.Run) bool { return r.Ended != nil })
	if run.State != state || !strings.Contains(run.Reason, want) {
		s.T.Errorf("the run is %s: %s; want %s: %s", run.State, run.Reason, state, want)
	}
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}

// expectUpstream checks which other runs have written a table in the lineage of a run.
func (s *site) expectUpstream(run string, want ...string) {
	s.T.Helper()
	graph, err := v1.NewGovernanceServiceClient(s.Operator()).Lineage(s.Context(), &v1.LineageRequest{Root: &v1.LineageRequest_Run{Run: run}, Direction: "up", Depth: 2})
	var got []string
	for _, n := range graph.GetNodes() {
		if n.Run != run && n.DataDigest != "" && strings.Contains(n.Name, plan.TableScheme) {
			got = append(got, n.Run)
		}
	}
	slices.Sort(got)
	if slices.Sort(want); err != nil || !slices.Equal(got, want) {
		s.T.Errorf("the lineage has the writers %v, want %v; error: %v", got, want, err)
	}
}
