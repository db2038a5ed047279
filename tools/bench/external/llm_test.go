package external

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/llm/llmtest"
	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/measure"
)

const llmPipeline = `Feature: Topics
  Scenario: Topics
    @source("file://tickets.jsonl", on_error=fail)

    @llm("bench:model", prompt="prompt.md", input=[body], output="topic.odcs.yaml", budget="100000000 tokens", on_error=fail)

    @sink("file://labelled.jsonl", on_error=fail)
`

const llmContract = `{apiVersion: v3.1.0, kind: DataContract, id: topic, version: 1.0.0, status: active,
  schema: [{name: topic, properties: [{name: topic, logicalType: string, required: true}]}]}`

// slotServer simulates a model server with a fixed number of slots. It responds in 100 to 300 ms, or with status 429
// if all slots are in use. The @llm step does not know the number of slots.
type slotServer struct {
	slots int

	mu              sync.Mutex
	inUse, answered int
	first, last     time.Time
	busy            time.Duration
}

func (s *slotServer) serve(w http.ResponseWriter, r *llmtest.Request) {
	began := time.Now()
	s.mu.Lock()
	if s.inUse == s.slots {
		s.mu.Unlock()
		llmtest.WriteError(w, http.StatusTooManyRequests, "all slots are taken")
		return
	}
	s.inUse++
	if s.first.IsZero() {
		s.first = began
	}
	s.mu.Unlock()
	time.Sleep(100*time.Millisecond + rand.N(200*time.Millisecond))
	s.mu.Lock()
	s.last = time.Now()
	s.inUse, s.answered, s.busy = s.inUse-1, s.answered+1, s.busy+s.last.Sub(began)
	s.mu.Unlock()
	r.Answer(w, llmtest.Label("topic", "billing", 0.9)...)
}

// BenchmarkLLM measures how well an @llm step with a budget and a cache utilizes a server, from the first request to
// the last response.
func BenchmarkLLM(b *testing.B) {
	ctx, settings := gobench.Setup(b)
	c, err := devcluster.Start(ctx, settings)
	gobench.Must(b, err)
	b.Cleanup(func() { gobench.Must(b, c.Stop()) })
	local := func(pipeline, url string) error {
		dir := filepath.Dir(pipeline)
		env := []string{"RUNINK_LLM_BENCH_URL=" + url, "RUNINK_LLM_CACHE=" + filepath.Join(dir, "cache")}
		_, err := measure.RunCommand(ctx, dir, env, filepath.Join(settings.Root, "bin", "runink"), "run", "--local", pipeline)
		return err
	}
	onCluster := func(pipeline, url string) error {
		_, err := c.CLI.Run(ctx, "llm", "provider", "put", "bench", "--herd", measure.Herd, "--url", url)
		if err == nil {
			_, err = c.CLI.Run(ctx, "run", pipeline, "--herd", measure.Herd, "--wait")
		}
		return err
	}
	for _, slots := range measure.Pick(settings, []int{8, 64}, []int{8}) {
		rows := slots * measure.Pick(settings, 150, 5)
		gobench.Median(b, fmt.Sprint("busy/local/", slots), "%", func(b *testing.B) float64 { return utilization(b, slots, rows, local) })
		gobench.Median(b, fmt.Sprint("busy/cluster/", slots), "%", func(b *testing.B) float64 { return utilization(b, slots, rows, onCluster) })
	}
}

func utilization(b *testing.B, slots, rows int, run func(pipeline, url string) error) float64 {
	dir := b.TempDir()
	round := rand.Uint64() // The cache must not have the answers of an earlier round.
	var tickets strings.Builder
	for i := range rows {
		fmt.Fprintf(&tickets, `{"body":"ticket %d of %d"}`+"\n", i, round)
	}
	for name, text := range map[string]string{
		"topics.dsl": llmPipeline, "topic.odcs.yaml": llmContract, "prompt.md": "Name the topic of {{body}}.", "tickets.jsonl": tickets.String(),
	} {
		gobench.Must(b, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	s := &slotServer{slots: slots}
	server := httptest.NewServer(llmtest.Handler(s.serve))
	err := run(filepath.Join(dir, "topics.dsl"), server.URL+"/v1")
	server.Close()
	gobench.Must(b, err)
	if s.answered != rows {
		b.Fatalf("the server answered %d requests for %d rows", s.answered, rows)
	}
	return 100 * s.busy.Seconds() / s.last.Sub(s.first).Seconds() / float64(slots)
}
