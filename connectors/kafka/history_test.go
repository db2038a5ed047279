package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// The broker is restored from a backup, and its partitions then grow past the stored positions again.
func TestRestoredServer(t *testing.T) {
	o := newTopic(t, servers.StartKafka(t, servers.KafkaOptions{}), "back", 2)
	sink := newTopic(t, o.server, "sink", 1)
	publish := func(number int, rows string) error {
		p := seriesPublication(t, "back", number)
		p.Follows, p.Parts = number > 1, []connector.Part{connectortest.Part(t, rows, 1)}
		p.Refuse = func(connector.Refused) error { return nil }
		return sink.Publish(t.Context(), sink.endpoint(true), p)
	}
	o.put(t, record(0, "1"), record(1, "2"))
	early := o.stream(t, wire.Stream{})
	early.ToEnd()
	early.Close()
	if err := publish(1, "1\n"); err != nil {
		t.Fatal(err)
	}
	restore := o.server.Backup(t)
	o.kcat(t, "3\n4\n", "-P", "-p", "1")
	s := o.stream(t, wire.Stream{From: early.Positions})
	wantRows(t, s.ToEnd(), "3 4")
	s.Close()
	var position connector.Position
	for range 2 {
		connectortest.Continue(t, o, o.endpoint(false), &position, func() {})
	}
	for number, rows := range []string{fmt.Sprintf("%02000000d\n", 2), "3\n"} { // The first of these publications has only a rejected row.
		sink.cachedProducer.Close()
		sink.cachedProducer = nil
		if err := publish(number+2, rows); err != nil {
			t.Fatal(err)
		}
	}

	restore()
	o.kcat(t, "5\n6\n7\n", "-P", "-p", "1")
	wantPermanent(t, o.stream(t, wire.Stream{From: s.Positions}).Failure(), "partition 1 no longer has the message that was read at offset 2")
	_, _, err := o.Continue(t.Context(), o.endpoint(false), position)
	wantPermanent(t, err, "partition 1 no longer has")
	wantRows(t, o.stream(t, wire.Stream{From: early.Positions}).ToEnd(), "5 6 7")
	wantPermanent(t, publish(4, "4\n"), "lost publications 2 to 3")
}

// kfake never truncates a partition, so the new leader's responses are simulated.
func TestEpochEnds(t *testing.T) {
	last := map[int32]messageStamp{0: {Offset: 9, Epoch: 3}}
	for end, diverged := range map[int64]bool{-1: false, 5: true, 9: true, 10: false, 50: false} {
		if err := checkEpochEnds(map[int32]kadm.OffsetForLeaderEpoch{0: {EndOffset: end}}, last); (err != nil) != diverged {
			t.Errorf("epoch end offset %d: error = %v, want an error: %t", end, err, diverged)
		}
	}
}
