//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/llm/llmtest"
	"github.com/runink/runink/tools/wait"
)

//test:covers pipeline/llm controlplane/services/llm controlplane/services/annotations internal/llmhost
func TestStreamingLLMStep(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	model := llmtest.Start(t, func(w http.ResponseWriter, r *llmtest.Request) {
		r.Answer(w, llmtest.Label("topic", "art", 0.75)...)
	})
	modelRelay := newRelay(t, strings.Split(model.URL, "/")[2])
	close(modelRelay.unblock)
	a.mustRun("llm", "provider", "put", "local", "--herd", "sales", "--url", "http://"+modelRelay.address+"/v1")
	a.write("prompt.md", "Name the topic of {{lot}}.")
	a.write("topic.odcs.yaml", topicContract)
	pipeline := func(tokens int) string {
		return a.write("topics.dsl", fmt.Sprintf(`@checkpoint(every=100ms)
Scenario: Topics

@source("nats://%s/bids", tls=false, name="bids", follow=true) @secret("bids/reader", as="auth") @contract("bid.odcs.yaml")

@llm("local:small", prompt="prompt.md", input=[lot, price, at], output="topic.odcs.yaml", key=[lot, at], budget="%d tokens", per=3650d)

@sink("file://topics.jsonl")

@dlq("file://bad.jsonl")
`, a.brokerAddr, tokens))
	}
	type annotation struct {
		ID  string
		Ref struct{ Record string } `json:"annotated_data_ref"`
	}
	listAnnotations := func() []annotation {
		var page struct{ Annotations []annotation }
		a.must(a.c.CLI.JSON(ctx, &page, "annotations", "--herd", "sales", "--run", a.id))
		return page.Annotations
	}

	t.Log("the budget runs out, and a new run does not reset it")
	a.sendBids(40)
	a.start(pipeline(3000))
	a.waitForFinding("step llm has spent its budget of 3000 tokens")
	firstRunRequests := len(model.Requests())
	a.start(pipeline(2900), "--replace")
	a.waitForFinding("step llm has spent its budget of 2900 tokens")
	if firstRunRequests == 0 || len(model.Requests()) != firstRunRequests {
		t.Errorf("got %d requests after the first run and %d after the second; want equal counts above 0", firstRunRequests, len(model.Requests()))
	}

	t.Log("with a larger budget, annotations keep their IDs when many checkpoints are merged into one batch")
	a.start(pipeline(1_000_000), "--replace")
	a.waitCaughtUp()
	first := listAnnotations()
	for range 25 {
		a.sendBids(1)
		a.waitCaughtUp()
	}
	all := listAnnotations()
	if len(all) != a.sentBids-int(a.countedBids) || !slices.Equal(all[:len(first)], first) || len(model.Requests()) != a.sentBids {
		t.Fatalf("%d rows took %d requests and produced the annotations %v", a.sentBids, len(model.Requests()), all)
	}

	t.Log("some annotations are deleted during the run, and the rest are moved to a database")
	a.mustRun("annotations", "delete", "--herd", "sales", "--record", all[len(all)-2].Ref.Record)
	all = slices.Delete(all, len(all)-2, len(all)-1)
	a.sendBids(1)
	a.waitCaughtUp()
	store := a.c.CLI.Cmd(ctx, "annotations", "store", "postgres://"+a.db.User+"@"+a.dbAddr+"/postgres?sslmode=disable", "--password-stdin")
	store.Stdin = strings.NewReader(a.db.Password)
	if out, err := store.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	a.sendBids(1)
	a.waitCaughtUp()
	a.must(wait.Until(ctx, "the database contains the annotations", func() error {
		var rows int
		if a.sql("SELECT count(*) FROM runink_annotations", &rows); rows != a.sentBids-1 {
			return errors.New("not yet")
		}
		return nil
	}))
	if moved := listAnnotations(); len(moved) != len(all)+2 || !slices.Equal(moved[1:len(all)+1], all) {
		t.Errorf("annotations after the move = %v, before = %v", moved, all)
	}
}
