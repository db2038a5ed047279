package ui

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestStatesOfTables(t *testing.T) {
	at := func(minute int) *timestamppb.Timestamp { return timestamppb.New(time.Unix(int64(60*minute), 0)) }
	partitions := func(states ...string) (all []*v1.SchedulePartition) {
		for _, state := range states {
			all = append(all, &v1.SchedulePartition{Name: "2026-03", State: state})
		}
		return all
	}
	for name, c := range map[string]struct {
		updated int // of table b, which is made from a at minute 5; 0 if it does not exist
		writer  tableWriter
		want    string // the states of b, and of c, which is made from b
	}{
		"written after its input":      {6, tableWriter{Schedule: &v1.Schedule{}}, "current current"},
		"written before its input":     {4, tableWriter{Schedule: &v1.Schedule{}}, "stale stale"},
		"an append without rows":       {4, tableWriter{Schedule: &v1.Schedule{LastState: "succeeded", Last: at(5)}}, "current current"},
		"never written":                {0, tableWriter{Schedule: &v1.Schedule{}}, "missing stale"},
		"being written":                {4, tableWriter{Schedule: &v1.Schedule{LastState: "running"}}, "running current"},
		"a failed run":                 {6, tableWriter{Schedule: &v1.Schedule{}, failedRun: &v1.Run{Ended: at(7)}}, "failed stale"},
		"a failed run, then a success": {8, tableWriter{Schedule: &v1.Schedule{}, failedRun: &v1.Run{Ended: at(7)}}, "current current"},
		"all partitions finished":      {4, tableWriter{Schedule: &v1.Schedule{PartitionBy: "month"}}, "current current"},
		"a pending partition":          {6, tableWriter{Schedule: &v1.Schedule{PartitionBy: "month"}, unfinished: partitions("pending")}, "stale stale"},
		"a failed partition":           {6, tableWriter{Schedule: &v1.Schedule{PartitionBy: "month"}, unfinished: partitions("running", "failed", "pending")}, "failed stale"},
	} {
		stored := []*v1.ManagedTable{{Name: "a", Updated: at(5)}, {Name: "c", Updated: at(9)}}
		if c.updated > 0 {
			stored = append(stored, &v1.ManagedTable{Name: "b", Updated: at(c.updated)})
		}
		c.writer.reads, c.writer.writes = []string{"a", "b"}, []string{"b"}
		tables := assessTables(stored, []*tableWriter{{Schedule: &v1.Schedule{}, reads: []string{"b"}, writes: []string{"c"}}, &c.writer})
		if got := tables[1].state + " " + tables[2].state; got != c.want || tables[0].state != tableUnscheduled {
			t.Errorf("%s: got %s, %s; want %s, %s", name, tables[0].state, got, tableUnscheduled, c.want)
		}
	}
}

func TestGraphOfTables(t *testing.T) {
	const name = "taxi/load/trips & more"
	var writers []*tableWriter
	for _, edge := range []string{"z>m", "m>a", "z>sibling", "x>y", "y>x"} {
		from, to, _ := strings.Cut(edge, ">")
		writers = append(writers, &tableWriter{Schedule: &v1.Schedule{Name: name}, reads: []string{from}, writes: []string{to}})
	}
	all := assessTables(nil, writers)
	drawn, err := render(tableGraph(all))
	if err != nil || strings.Count(string(drawn), "<rect") != 6 || !strings.Contains(string(drawn), "name="+url.QueryEscape(name)) {
		t.Errorf("the graph with a cycle is %s: %v", drawn, err)
	}
	var names []string
	for _, table := range relatives(all, "m") {
		names = append(names, table.name)
	}
	if got := strings.Join(names, " "); got != "z m a" {
		t.Errorf("the tables around m are %s, want z m a", got)
	}
}

func TestViewsFollowTheirTables(t *testing.T) {
	view := func(name string, reads ...string) *v1.ManagedTable {
		return &v1.ManagedTable{Name: name, Definition: &v1.TableDefinition{Query: "…", Reads: reads}}
	}
	stored := []*v1.ManagedTable{view("above", "direct"), view("broken", "dropped"), view("direct", "shop.orders"), view("foreign", "prod.public.t"), {Name: "shop.orders"}}
	writer := &tableWriter{Schedule: &v1.Schedule{Name: "shop.load", PartitionBy: "day"}, writes: []string{"shop.orders"}, unfinished: []*v1.SchedulePartition{{State: "failed"}}}
	all := assessTables(stored, []*tableWriter{writer})
	var got []string
	for _, table := range all {
		got = append(got, table.name+": "+table.state)
	}
	if want := "shop.orders: failed, direct: stale, above: stale, dropped: missing, broken: stale, foreign: no schedule"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
	if list, err := render(tableList(all)); err != nil || !strings.Contains(string(list), "shop.<wbr>load") {
		t.Errorf("a name cannot break after its dot: %s, %v", list, err)
	}
}
