package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func seriesPublication(t *testing.T, series string, number int) connector.Publication {
	t.Helper()
	return connector.Publication{
		ID: fmt.Sprintf("%s/%d", series, number), Series: series, Number: uint64(number),
		Parts: []connector.Part{connectortest.Part(t, fmt.Sprintln(number), 1)},
	}
}

// idsContaining returns the broker's consumer groups and transactional IDs that contain text.
func (o *topic) idsContaining(t *testing.T, text string) []string {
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

// A series reuses one transactional ID, because one ID per publication would pile up on the brokers.
func testSeries(t *testing.T, o *topic) {
	e := o.endpoint(true)
	first, second := new(kafkaConnector), new(kafkaConnector)
	producers := map[*producer]bool{}
	publish := func(q *kafkaConnector, numbers ...int) {
		t.Helper()
		for _, n := range numbers {
			if err := q.Publish(t.Context(), e, seriesPublication(t, "long", n)); err != nil {
				t.Fatal(err)
			}
			producers[q.cachedProducer] = true
		}
	}
	publish(first, 1, 2, 2, 4)
	publish(second, 4, 5)
	if got := o.idsContaining(t, "long"); !slices.Equal(got, []string{"runink-long", "runink-long"}) || len(producers) != 2 {
		t.Errorf("got %d producers and broker IDs %q, want 2 producers and runink-long twice", len(producers), got)
	}
	if err := first.Publish(t.Context(), e, seriesPublication(t, "long", 5)); err == nil {
		t.Error("a replaced publisher can still write")
	}
	conflicting := seriesPublication(t, "long", 5)
	conflicting.ID = "after a backup"
	wantPermanent(t, second.Publish(t.Context(), e, conflicting), "a different publication 5")
	wantPermanent(t, first.Publish(t.Context(), e, seriesPublication(t, "long", 3)), "has publication 5")
	if got := o.read(t)[0]; got != "1\n2\n4\n5\n" {
		t.Errorf("topic content = %q, want messages 1, 2, 4 and 5", got)
	}
}

func testSeriesKilled(t *testing.T, o *topic) {
	var want string
	newPublication := func(i int) connector.Publication {
		want += fmt.Sprintln(i + 1)
		return seriesPublication(t, "killed", i+1)
	}
	connectortest.Killed(t, o.endpoint(true), 10, newPublication, func(i int, done bool) {
		if got := o.read(t)[0]; got != want && (done || got+fmt.Sprintln(i+1) != want) {
			t.Fatalf("after publication %d: topic content = %q, want each publication exactly once", i+1, got)
		}
	})
}

func testAtLeastOnce(t *testing.T, o *topic) {
	producers := map[*producer]bool{}
	for range 3 {
		p := seriesPublication(t, "loose", 1)
		p.AtLeastOnce = true
		if err := o.Publish(t.Context(), o.endpoint(true), p); err != nil {
			t.Fatal(err)
		}
		producers[o.cachedProducer] = true
	}
	o.cachedProducer.Close()
	if got, leftoverIDs := o.read(t)[0], o.idsContaining(t, "loose"); got != "1\n1\n1\n" || len(leftoverIDs) > 0 || len(producers) != 1 {
		t.Errorf("got %d producers, content %q and broker IDs %q; want 1 producer, 3 messages and no IDs", len(producers), got, leftoverIDs)
	}
}
