package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func (o *topic) stream(t *testing.T, from wire.Stream, options ...string) *connectortest.Stream {
	t.Helper()
	e := o.endpoint(false, options...)
	e.Block, from.ID = "in", o.name
	return connectortest.Follow(t, o, e, from)
}

func record(partition int32, text string) *kgo.Record {
	return &kgo.Record{Partition: partition, Value: []byte(text)}
}

// wantRows compares rows, ignoring their order.
func wantRows(t *testing.T, got, want string) {
	t.Helper()
	if !slices.Equal(slices.Sorted(strings.FieldsSeq(got)), slices.Sorted(strings.FieldsSeq(want))) {
		t.Errorf("rows = %.200q, want %.200q", got, want)
	}
}

func (o *topic) setPartitionCount(t *testing.T, partitions int) {
	t.Helper()
	grown, err := kadm.NewClient(o.client).UpdatePartitions(t.Context(), partitions, o.name)
	if err = errors.Join(err, grown.Error()); err != nil {
		t.Fatal(err)
	}
}

func testStream(t *testing.T, o *topic) {
	o.put(t, record(0, "1"), record(1, "2"))
	even, odd := o.stream(t, wire.Stream{Copies: 2}), o.stream(t, wire.Stream{Copy: 1, Copies: 2})
	wantRows(t, even.ToEnd(), "1")
	wantRows(t, even.ToEnd(), "") // the end is reported repeatedly, even for a partition that never had a row
	wantRows(t, odd.ToEnd(), "2")
	if want := []string{"stream, partition 0", "stream, partition 2"}; !slices.Equal(even.Splits, want) {
		t.Errorf("splits of the first copy = %q, want partitions 0 and 2", even.Splits)
	}
	even.Commit()
	o.put(t, record(2, "3"))
	wantRows(t, even.Rows(1), "3")
	for exported := false; !exported; even.Next() {
		offsets, err := kadm.NewClient(o.client).FetchOffsets(t.Context(), "runink-stream-in")
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			t.Fatal(err)
		}
		if exported = len(offsets[o.name]) > 0; exported && (len(offsets[o.name]) != 2 || offsets[o.name][0].At != 1 || offsets[o.name][2].At != 0) {
			t.Errorf("group offsets = %+v, want 1 for partition 0 and 0 for partition 2", offsets)
		}
	}

	o.setPartitionCount(t, 4)
	o.kcat(t, "4\n", "-P", "-p", "3")
	wantRows(t, odd.Rows(1), "4")
	if len(odd.Splits) != 2 {
		t.Errorf("splits of the second copy = %q, want 2 splits", odd.Splits)
	}
	for split, position := range odd.Positions {
		even.Positions[split] = position
	}
	o.put(t, record(1, "5"), record(0, "6"))
	wantRows(t, o.stream(t, wire.Stream{From: even.Positions}).ToEnd(), "5 6")
}

// from= applies to the partitions that existed when the stream started, even if their copy starts later.
func testStreamFrom(t *testing.T, o *topic) {
	o.put(t, record(0, "1"), record(1, "2"))
	s := o.stream(t, wire.Stream{Copies: 2}, "from", "latest")
	wantRows(t, s.ToEnd(), "")
	s.Close()
	o.put(t, record(0, "3"))
	o.setPartitionCount(t, 3)
	o.kcat(t, "4\n", "-P", "-p", "2")
	wantRows(t, o.stream(t, wire.Stream{From: s.Positions}, "from", "latest").ToEnd(), "3 4")

	e := o.endpoint(false, "to", "5")
	e.Follow = true
	_, err := o.Plan(e)
	wantPermanent(t, err, "cannot be used when following")
}

func TestFollowedTopicIsSampledBeforeFrom(t *testing.T) {
	o := newTopic(t, servers.StartKafka(t, servers.KafkaOptions{}), "sampled", 1)
	o.put(t, record(0, "1"), record(0, "2"))
	for from, want := range map[string]int64{"latest": 0, "2": 0, "2200-01-01": 0, "1": 1} {
		e := o.endpoint(false, "from", from)
		e.Follow = true
		splits, err := o.Splits(t.Context(), e)
		if err != nil {
			t.Fatal(err)
		}
		if x, err := parseOffsetRange(splits[0].Version); err != nil || x.from != want || x.to != 2 {
			t.Errorf("from=%s: sample range = %+v, %v; want offsets %d to 2", from, x, err, want)
		}
	}
}

func testStreamTransactions(t *testing.T, o *topic) {
	c, err := kgo.NewClient(kgo.SeedBrokers(o.server.Address), kgo.DefaultProduceTopic(o.name), kgo.TransactionalID("a stream's test"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s := o.stream(t, wire.Stream{})
	s.ToEnd()
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		if err := errors.Join(c.BeginTransaction(), c.ProduceSync(t.Context(), record(0, fmt.Sprint(i))).FirstErr(), c.EndTransaction(t.Context(), end)); err != nil {
			t.Fatal(err)
		}
	}
	wantRows(t, s.Rows(2), "0 2")
}

// A stream that is restarted after every piece returns the same rows as a batch run.
func testStreamLarge(t *testing.T, o *topic) {
	const rows = 30_000
	var text strings.Builder
	for i := range rows {
		fmt.Fprintf(&text, "{\"id\":%d,\"a\":\"%080d\"}\n", i, i)
	}
	if err := o.Publish(t.Context(), o.endpoint(true, "key", "id"), connector.Publication{ID: "much", Parts: []connector.Part{connectortest.Part(t, text.String(), rows)}}); err != nil {
		t.Fatal(err)
	}
	var got string
	var from map[string]string
	for strings.Count(got, "\n") < rows {
		s := o.stream(t, wire.Stream{From: from})
		piece := s.Rows(1)
		if len(piece) > connector.PieceSize+200 {
			t.Errorf("piece size = %d bytes, want at most PieceSize plus one row", len(piece))
		}
		s.Close()
		got, from = got+piece, s.Positions
	}
	wantRows(t, got, strings.Join(o.read(t), ""))
}

func testStreamLost(t *testing.T, o *topic) {
	o.put(t, record(0, "1"))
	s := o.stream(t, wire.Stream{})
	s.ToEnd()
	s.Close()
	o.put(t, record(0, "2"), record(0, "3"))
	admin := kadm.NewClient(o.client)
	if _, err := admin.DeleteRecords(t.Context(), kadm.Offsets{o.name: {0: {Topic: o.name, At: 2}}}); err != nil {
		t.Fatal(err)
	}
	wantPermanent(t, o.stream(t, wire.Stream{From: s.Positions}).Failure(), "deleted messages 1 to 1")
	s = o.stream(t, wire.Stream{})
	wantRows(t, s.ToEnd(), "3")

	if _, err := admin.DeleteTopic(t.Context(), o.name); err != nil {
		t.Fatal(err)
	}
	o = newTopic(t, o.server, o.name, 1)
	o.put(t, record(0, "1"), record(0, "2"), record(0, "3"), record(0, "4"))
	wantPermanent(t, s.Failure(), "")
	wantPermanent(t, o.stream(t, wire.Stream{From: s.Positions}).Failure(), "recreated")
}

func testStreamOutage(t *testing.T, o *topic) {
	o.put(t, record(0, "1"))
	s := o.stream(t, wire.Stream{})
	s.ToEnd()
	o.server.Stop(t)
	if e := s.Failure(); e.Permanent {
		t.Errorf("a broker outage was reported as a permanent error: %v", e)
	}
	o.server.Restart(t)
	o.kcat(t, "2\n", "-P")
	wantRows(t, o.stream(t, wire.Stream{From: s.Positions}).ToEnd(), "2")
}
