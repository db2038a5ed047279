package ui_test

import (
	"net/url"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// While a stream runs, its page shows checkpoints and backpressure, and the catalog shows its rows and quality. The
// source and the sink are tables of one database.
func TestStreamPages(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.Timeout = 3 * time.Minute
	n := c.Bootstrap()
	c.PutHerd("analytics", &v1.Resources{})
	p := inprocess.StreamPlan("revenue", 2)
	source, sink := &p.Blocks[0], p.Find("out")
	for table, b := range map[string]*plan.Block{"orders": source, "revenue": sink} {
		b.URI, b.Connector = "postgres://db/shop", &plan.ConnectorInfo{Namespace: "postgres://db:5432", Name: "shop.public." + table}
	}
	source.Quality = []plan.Quality{{Name: "positive", Metric: "expression", Condition: "true", Operator: "mustBe", Limits: []float64{0}, Unit: "rows"}}
	inprocess.Stream{
		Every: time.Second,
		Status: func(as *v1.SliceAssignment, age time.Duration) checkpoint.Status {
			if as.Key.Slice != "s0" {
				return checkpoint.Status{Busy: 2 * age}
			}
			return checkpoint.Status{Busy: age / 10, Sources: []checkpoint.Source{{Block: source.Name, Lag: 70, Splits: 1, Paused: true}}}
		},
		Report: func(as *v1.SliceAssignment, _ *v1.SliceNews, r *checkpoint.Report) error {
			r.StoreTime = 250 * time.Millisecond
			if as.Key.Slice == "s0" && r.N <= 3 {
				r.Counts = map[string]checkpoint.Count{source.Name: {In: 111, Out: 111, Measures: []int64{1}}, "b1": {In: 111, Out: 7}, "out": {In: 7, Out: 7}}
			}
			return nil
		},
	}.Install(c.Worker("w1", inprocess.NewLiveSet())).Start()

	page := "https://" + n.Addr + "/ui/"
	tab := servers.Browse(t, c.Context())
	tab.Open(page)
	tab.Enter("#key", c.CreateKey("analytics", "viewer"))
	id := c.MustSubmitStream(p, nil)
	if all := c.WaitCheckpoint(id, 3).Stream.Checkpoints; len(all) < 3 || all[0].Number != all[1].Number+1 || all[len(all)-1].Number <= 3 && all[len(all)-1].RowsWritten != 7 {
		t.Errorf("unexpected checkpoints %v", all)
	}
	tab.Open(page + "runs/" + id)
	tab.WaitForText("#checkpoints", "250 ms")
	for _, text := range []string{"paused", "queue at 0 of 16", "saturated"} {
		tab.WaitForText("#backpressure", text)
	}
	tab.WaitForText("#stream", "% of the time")
	tab.CheckLayout("stream")

	tab.Open(page + "datasets")
	for _, text := range []string{"333 read so far", "21 written so far", "1 of 1 warned"} {
		tab.WaitForText("main", text)
	}
	tab.CheckLayout("stream-datasets")
	tab.Open(page + "lineage?dataset=" + url.QueryEscape("analytics/postgres://db:5432/shop.public.revenue"))
	tab.WaitForText("#facts", "21 written so far")
	tab.WaitForText("#quality", "positive")
}
