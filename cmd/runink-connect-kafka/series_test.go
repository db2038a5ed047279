package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func numbered(t *testing.T, series string, number int) connector.Publication {
	t.Helper()
	return connector.Publication{
		ID: fmt.Sprintf("%s/%d", series, number), Series: series, Number: uint64(number),
		Parts: []connector.Part{connectortest.Part(t, fmt.Sprintln(number), 1)},
	}
}

// named returns the groups and the transactional ids of the server that hold a text.
func (o *topic) named(t *testing.T, text string) []string {
	t.Helper()
	admin := kadm.NewClient(o.client)
	groups, err := admin.ListGroups(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	transactions, err := admin.ListTransactions(t.Context(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(append(groups.Groups(), transactions.TransactionalIDs()...), func(name string) bool { return !strings.Contains(name, text) })
}

// A transactional id for each publication would fill the servers.
func testSeries(t *testing.T, o *topic) {
	e := o.endpoint(true)
	first, second := new(queue), new(queue)
	producers := map[*producer]bool{}
	publish := func(q *queue, numbers ...int) {
		t.Helper()
		for _, n := range numbers {
			if err := q.Publish(t.Context(), e, numbered(t, "long", n)); err != nil {
				t.Fatal(err)
			}
			producers[q.kept] = true
		}
	}
	publish(first, 1, 2, 2, 4)
	publish(second, 4, 5)
	if got := o.named(t, "long"); !slices.Equal(got, []string{"runink-long", "runink-long"}) || len(producers) != 2 {
		t.Errorf("%d clients have left %q", len(producers), got)
	}
	if err := first.Publish(t.Context(), e, numbered(t, "long", 5)); err == nil {
		t.Error("a publisher that was replaced can still write")
	}
	other := numbered(t, "long", 5)
	other.ID = "after a backup"
	refusal(t, second.Publish(t.Context(), e, other), "another publication 5")
	refusal(t, first.Publish(t.Context(), e, numbered(t, "long", 3)), "has publication 5")
	if got := o.read(t)[0]; got != "1\n2\n4\n5\n" {
		t.Errorf("the topic has %q", got)
	}
}

func testSeriesKilled(t *testing.T, o *topic) {
	var want string
	next := func(i int) connector.Publication {
		want += fmt.Sprintln(i + 1)
		return numbered(t, "killed", i+1)
	}
	connectortest.Killed(t, o.endpoint(true), 10, next, func(i int, done bool) {
		if got := o.read(t)[0]; got != want && (done || got+fmt.Sprintln(i+1) != want) {
			t.Fatalf("after publication %d the topic has %q", i+1, got)
		}
	})
}

func testAtLeastOnce(t *testing.T, o *topic) {
	producers := map[*producer]bool{}
	for range 3 {
		p := numbered(t, "loose", 1)
		p.AtLeastOnce = true
		if err := o.Publish(t.Context(), o.endpoint(true), p); err != nil {
			t.Fatal(err)
		}
		producers[o.kept] = true
	}
	o.kept.Close()
	if got, left := o.read(t)[0], o.named(t, "loose"); got != "1\n1\n1\n" || len(left) > 0 || len(producers) != 1 {
		t.Errorf("%d clients have written %q, and have left %q", len(producers), got, left)
	}
}
