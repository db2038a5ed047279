//go:build cluster

package processes

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/llm/llmtest"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// Three nodes have two stand-in GPUs each. The inputs are far smaller than one task.
//
//test:covers pipeline/tasks pipeline/runtime pipeline/gostep pipeline/llm controlplane/runs controlplane/scheduler agent/pipeline
func TestPools(t *testing.T) {
	program, err := Build(t.Context(), "", false)
	if err != nil {
		t.Fatal(err)
	}
	gpus, err := os.MkdirTemp("/tmp", "runink-gpus-") // unlike t.TempDir, other users can be allowed to enter it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(gpus); err != nil {
			t.Error(err)
		}
	})
	c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: program, Nodes: 1, Workers: 2, Jobs: true})
	dir := t.TempDir()
	err = errors.Join(os.Chmod(gpus, 0o755), os.CopyFS(dir, os.DirFS("testdata/sleeper")))
	for _, n := range c.Nodes {
		err = errors.Join(err, n.AddGPUs(gpus, "h100", "h100"))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		wait.For(t.Context(), t, "the GPUs of "+n.Name, func() error {
			out, err := c.Run(t.Context(), "node", "get", n.Name)
			if err == nil && !strings.Contains(out, "h100") {
				err = errors.New(out)
			}
			return err
		})
	}
	(&warehouseUser{t: t, c: c}).mustRun("herd", "put", "lab")
	t.Run("a slow step", func(t *testing.T) { checkAllGPUs(&warehouseUser{t, dir, c}, gpus, `@step("Score", name="score")`, 0) })
	t.Run("a struct step", func(t *testing.T) {
		checkAllGPUs(&warehouseUser{t, dir, c}, gpus, `@step("Model", name="score") @parallel(6)`, 1)
	})
	t.Run("a language model", func(t *testing.T) { checkSharedBudget(&warehouseUser{t, t.TempDir(), c}) })
}

// runAndWait runs a pipeline in the herd lab, and returns the ID of the run.
func (u *warehouseUser) runAndWait(pipeline string, args ...string) string {
	u.t.Helper()
	file := filepath.Join(u.dir, "id")
	u.mustRun(append([]string{"run", pipeline, "--herd", "lab", "--wait", "--id-file", file}, args...)...)
	id, err := os.ReadFile(file)
	if err != nil {
		u.t.Fatal(err)
	}
	return strings.TrimSpace(string(id))
}

// checkAllGPUs runs a step whose rows would take one GPU 100 s, so that the workers have that long to arrive.
func checkAllGPUs(u *warehouseUser, gpus, step string, wantLoads int) {
	const rows = 1000
	input := "id,unread\n"
	for i := range rows {
		input += fmt.Sprint(i, ",x\n")
	}
	u.write("rows.csv", input)
	id := u.runAndWait(u.write("score.dsl", `@language("0.5") @param("gpus", type=string)
Feature: Scores

  @source("file://rows.csv", on_error=fail) @contract("contracts.Row")

  `+step+` @requires(gpu=1) @dlq("file://failed.jsonl")

  @sink("file://scores.csv", name="scores", on_error=fail)
`), "--param", "gpus="+gpus)
	lines := strings.Fields(u.mustRun("artifact", "get", id+"/scores"))[1:]
	used := map[string]int{}
	for i, line := range lines {
		fields := strings.Split(line, ",")
		if fields[0] != fmt.Sprint(i) || fields[2] != fmt.Sprint(wantLoads) {
			u.t.Fatalf("row %d is %s, want that ID and %d loads", i, line, wantLoads)
		}
		used[fields[1]]++
	}
	status := u.mustRun("ps", id)
	u.t.Log(used, "\n", status)
	if len(lines) != rows || len(used) != 6 || !strings.Contains(status, "resized for step score") {
		u.t.Errorf("got %d rows from the GPUs %v, want %d from six", len(lines), used, rows)
	}
}

// meteredProvider answers slowly until a second node has sent a request.
type meteredProvider struct {
	slow sync.Mutex

	mu                   sync.Mutex
	nodes                map[netip.Addr]bool
	tokens               int
	inFlight, mostAtOnce int
}

func (p *meteredProvider) serve(w http.ResponseWriter, r *llmtest.Request) {
	p.mu.Lock()
	p.nodes[netip.MustParseAddrPort(r.HTTP.RemoteAddr).Addr()] = true
	p.tokens += r.InputTokens() + 3
	p.inFlight++
	p.mostAtOnce = max(p.mostAtOnce, p.inFlight)
	alone := len(p.nodes) == 1
	p.mu.Unlock()
	if alone {
		p.slow.Lock()
	}
	time.Sleep(20 * time.Millisecond) // the model's latency
	if alone {
		p.slow.Unlock()
	}
	p.mu.Lock()
	p.inFlight--
	p.mu.Unlock()
	r.Answer(w, llmtest.Label("topic", "about "+r.Field("body"), 0.75)...)
}

// totals returns what the provider has seen since the last call.
func (p *meteredProvider) totals() (nodes, tokens, mostAtOnce int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	nodes, tokens, mostAtOnce = len(p.nodes), p.tokens, p.mostAtOnce
	p.tokens, p.mostAtOnce = 0, 0
	clear(p.nodes)
	return nodes, tokens, mostAtOnce
}

func checkSharedBudget(u *warehouseUser) {
	const rows, budget = 5000, 300_000
	l, err := net.Listen("tcp", namespaces.Operator+":0")
	if err != nil {
		u.t.Fatal(err)
	}
	provider := &meteredProvider{nodes: map[netip.Addr]bool{}}
	server, ended := &http.Server{Handler: llmtest.Handler(provider.serve)}, make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	defer func() {
		if err := errors.Join(server.Close(), <-ended); !errors.Is(err, http.ErrServerClosed) {
			u.t.Error(err)
		}
	}()
	u.mustRun("llm", "provider", "put", "local", "--herd", "lab", "--url", "http://"+l.Addr().String()+"/v1")
	var tickets strings.Builder
	for i, body := range numbered("ticket", rows) {
		fmt.Fprintf(&tickets, `{"id":%d,"body":%q}`+"\n", i, body)
	}
	u.write("tickets.jsonl", tickets.String())
	u.write("prompt.md", "Name the topic of {{body}}.")
	u.write("topic.odcs.yaml", topicContract)
	pipeline := u.write("topics.dsl", `@language("0.5") @param("budget", type=string)
Feature: Topics

  @source("file://tickets.jsonl")

  @llm("local:small", prompt="prompt.md", input=[body], output="topic.odcs.yaml", key=[id], budget="${budget}", name="topics") @parallel(6)

  @sink("file://labelled.jsonl", name="labelled")

  @dlq("file://rejected.jsonl")
`)
	_, err = u.c.Run(u.t.Context(), "run", pipeline, "--herd", "lab", "--wait", "--param", fmt.Sprint("budget=", budget, " tokens"))
	nodes, tokens, mostAtOnce := provider.totals()
	u.t.Logf("%d nodes spent %d tokens, with up to %d requests at a time", nodes, tokens, mostAtOnce)
	if err == nil || !strings.Contains(err.Error(), "is exhausted") || nodes < 2 || tokens > budget || mostAtOnce > llm.MaxRequests {
		u.t.Fatalf("want several nodes to exhaust the budget without exceeding a limit, got %v", err)
	}

	u.write("prompt.md", "Give the topic of {{body}}.") // so that no answer is cached
	id := u.runAndWait(pipeline, "--param", "budget=10000000 tokens")
	if logs := u.mustRun("logs", id); strings.Count(logs, "from the cache") < 2 {
		u.t.Errorf("want the totals of several processes in the log, got:\n%s", logs)
	}
	labelled := strings.Split(strings.TrimSpace(u.mustRun("artifact", "get", id+"/labelled")), "\n")
	if len(labelled) != rows {
		u.t.Fatalf("got %d rows, want %d", len(labelled), rows)
	}
	for i, line := range labelled {
		if want := fmt.Sprintf(`"about ticket %d"`, i); !strings.Contains(line, want) {
			u.t.Fatalf("row %d is %s, want the topic %s", i, line, want)
		}
	}
}
