package ui_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

const manyRuns = 100_000

// withManyRuns returns an operator's browser on a cluster that stores manyRuns runs. It also returns the views to
// load, each with a string that it must contain. The runs are copies of a real run. Half of them have failed, and
// each of the others has written a dataset.
func withManyRuns(t *testing.T) (*inprocess.Browser, [][2]string) {
	const batch = 1000
	c := inprocess.New(t)
	c.Timeout = 5 * time.Minute
	var original string
	barns := make(chan *barn.Barn, 1)
	c.Leases = inprocess.ShortLeases
	c.WithCommands(func(reg *barn.Registry) {
		reg.Handle("test.copy", 1, func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
			from, err := strconv.Atoi(string(payload))
			if err != nil {
				return nil, err
			}
			return nil, copyRun(tx, original, from, from+batch)
		})
	})
	c.OnStart(func(h *service.Host) { barns <- h.Barn })
	n := c.Bootstrap()
	c.PutHerd("analytics", &v1.Resources{})
	a := c.NewAgent(n, inprocess.NewLiveSet())
	a.Work = func(context.Context, *v1.SliceAssignment) inprocess.Exit {
		return inprocess.Success(map[string]string{"out": "{}\n"})
	}
	a.Start()
	original = c.WaitSucceeded(c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id).Id
	state := <-barns
	for from := 0; from < manyRuns; from += batch {
		if from == manyRuns-batch { // let the catalog catch up, so that its events do not evict those of the last batch
			c.Eventually("the catalog has the datasets", func() error {
				_, err := v1.NewCatalogServiceClient(c.Operator()).Get(c.Context(), &v1.GetCatalogRequest{Name: fmt.Sprintf("analytics/file://out/%d.jsonl", from-2)})
				return err
			})
		}
		if _, err := state.Propose(c.Context(), barn.Command{Kind: "test.copy", Version: 1, Payload: fmt.Append(nil, from), Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
	}
	session, err := v1.NewLoginServiceClient(c.Operator()).Open(c.Context(), &v1.OpenSessionRequest{Client: "a test"})
	if err != nil {
		t.Fatal(err)
	}
	b := c.Browser(n)
	b.Login(session.GetToken(), "/ui/")
	top := func(i int) string { return `<tbody><tr id="run-` + copyID(i) }
	return b, [][2]string{
		{"/ui/", "after=" + copyID(49)},
		{"/ui/?after=" + copyID(90_000), top(90_001)},
		{"/ui/?state=failed&herd=analytics", top(1)},
		{"/ui/?q=Report-999", top(999)},
		{"/ui/?q=nothing", "No matching runs"},
		{"/ui/?owner=nobody", "No matching runs"},
		{"/ui/?sort=submitted", top(manyRuns - 1)},
		{"/ui/?sort=name", top(1000)},
		{"/ui/?sort=-duration&q=report", top(manyRuns - 1)},
		{"/ui/search?q=99998", "out/<wbr>99998.jsonl"},
		{"/ui/datasets", "Next page"},
		{"/ui/lineage?dataset=analytics/file://in.jsonl&column=a", "out/2.jsonl"},
		{"/ui/runs/" + original, "succeeded"},
		{"/ui/queue", "No jobs match"},
		{"/ui/nodes", "node-n1"},
		{"/ui/events", copyID(manyRuns - 1)},
		{"/ui/events?kind=secret", `"No matching events."></div>`},
	}
}

func copyID(i int) string { return fmt.Sprintf("%016d", i) }

// copyRun stores the copies of a run with indexes in [from, to). Copy 0 is the run itself. Each later copy is older
// and took longer.
func copyRun(tx *barn.Tx, id string, from, to int) error {
	var spec model.Spec
	var state model.State
	storedSpec, _ := tx.Get("/run/spec/" + id)
	storedState, _ := tx.Get("/run/state/" + id)
	record, _, err := governance.Find(tx, id)
	if err := errors.Join(err, json.Unmarshal(storedSpec.Data, &spec), json.Unmarshal(storedState.Data, &state)); err != nil {
		return err
	}
	for i := max(from, 1); i < to; i++ {
		spec, state := spec, state
		spec.ID, spec.Name, spec.Submitted = copyID(i), fmt.Sprint("report-", i%1000), spec.Submitted.Add(-time.Duration(i)*time.Second)
		state.Started = spec.Submitted
		if i%2 == 1 {
			state.Phase, state.Reason, state.Outputs = model.RunFailed, "the source refused the connection", nil
			if i < 200 {
				state.Reason = strings.Repeat("a long <reason> ", 256)
			}
		} else {
			record.Run, record.Time, record.Nodes[1].Name = spec.ID, spec.Submitted, fmt.Sprintf("file://out/%d.jsonl", i)
			if err := governance.Store(tx, record); err != nil {
				return err
			}
		}
		newest := fmt.Sprintf("/run/newest/%016x/", math.MaxInt64-spec.Submitted.UnixNano())
		for prefix, value := range map[string]any{"/run/spec/": spec, "/run/state/": state, newest: spec.Herd} {
			data, err := json.Marshal(value)
			if err != nil {
				return err
			}
			tx.Put(prefix+spec.ID, data)
		}
	}
	return nil
}

// Every view is correct and, with all the files that it loads, smaller than 100 KB.
//
//test:covers controlplane/apiserver/ui controlplane/runs controlplane/apiserver/* tools/testcluster/inprocess
func TestPagesWithManyRuns(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	b, views := withManyRuns(t)
	for _, v := range views {
		resp, body := b.Do(http.MethodGet, v[0], nil)
		size := len(body)
		for _, file := range regexp.MustCompile(`/ui/static/[^"]+`).FindAllString(body, -1) {
			_, content := b.Do(http.MethodGet, file, nil)
			size += len(content)
		}
		t.Logf("%6d bytes %s", size, v[0])
		if resp.StatusCode != http.StatusOK || size >= 100_000 || !strings.Contains(body, v[1]) {
			t.Errorf("%s: %s, %d bytes, want %q:\n%.4000s", v[0], resp.Status, size, v[1], body)
		}
	}
}
