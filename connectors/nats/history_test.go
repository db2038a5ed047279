package nats

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func startTestStream(t *testing.T, name string) *testStream {
	f := &testStream{T: t, server: servers.StartNATS(t, servers.NATSOptions{}), name: name}
	f.js = connectTo(t, f.server)
	return f
}

func TestWildcardAcrossStreams(t *testing.T) {
	f := startTestStream(t, "orders")
	create := func(name string, subjects ...string) {
		t.Helper()
		if _, err := f.js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: subjects}); err != nil {
			t.Fatal(err)
		}
	}
	e, position := endpoint(f.server, "orders.*", false), connector.Position{}
	want := func(got, want string) {
		t.Helper()
		f.want(strings.Join(slices.Sorted(strings.FieldsSeq(got)), " "), want)
	}
	run := func() string { return connectortest.Continue(t, new(natsConnector), e, &position, func() {}) }
	create("EU", "orders.eu")
	create("US", "orders.us", "orders.us.>")
	f.put("eu", "1")
	f.put("us", "2")
	f.put("us.west", "other")
	if splits, err := new(natsConnector).Splits(t.Context(), e); err != nil || len(splits) != 2 {
		t.Errorf("Splits() = %v, %v; want 2 splits", splits, err)
	}
	s := connectortest.Follow(t, new(natsConnector), e, wire.Stream{})
	want(s.ToEnd(), "1 2")
	want(run(), "1 2")
	position = connector.Position{At: "1"} // Earlier releases read only the first stream.
	want(run(), "2")

	create("ASIA", "orders.asia")
	f.put("asia", "3")
	want(s.Rows(1), "3")
	s.Close()
	f.put("eu", "4")
	create("EU", "archive.eu") // The stream still holds the message.
	s = connectortest.Follow(t, new(natsConnector), e, wire.Stream{From: s.Positions})
	want(s.ToEnd(), "4")
	want(run(), "3 4")
	s.Close()

	f.put("us", "unread")
	if err := f.js.DeleteStream(t.Context(), "US"); err != nil {
		t.Fatal(err)
	}
	create("AMERICA", "orders.us")
	wantPermanent(t, connectortest.Follow(t, new(natsConnector), e, wire.Stream{From: s.Positions}).Failure(), "stream US was deleted")
	_, _, err := new(natsConnector).Continue(t.Context(), e, position)
	wantPermanent(t, err, "stream US was deleted")
}

func TestRestoredServer(t *testing.T) {
	f := startTestStream(t, "back")
	f.create()
	publish := func(number int) error {
		id := fmt.Sprintf("s/out/%d/x", number)
		p := connector.Publication{ID: id, Series: "s/out", Number: uint64(number), Follows: number > 1, Parts: []connector.Part{connectortest.Part(t, "1\n", 1)}}
		sink := new(natsConnector)
		err := sink.Publish(t.Context(), endpoint(f.server, "back.out", true), p)
		if err == nil {
			sink.cachedPublisher.js.Conn().Close()
		}
		return err
	}
	f.put("a", "1")
	if err := publish(1); err != nil {
		t.Fatal(err)
	}
	restore := f.server.Backup(t)
	if err := publish(2); err != nil {
		t.Fatal(err)
	}
	f.js = connectTo(t, f.server)
	f.put("a", "2")
	s := f.follow(nil)
	s.ToEnd()
	s.Close()
	var position connector.Position
	connectortest.Continue(t, new(natsConnector), endpoint(f.server, "back.a", false), &position, func() {})

	restore()
	f.js = connectTo(t, f.server)
	f.put("a", "3", "4", "5")
	wantPermanent(t, f.follow(s.Positions).Failure(), "restored from a backup")
	_, _, err := new(natsConnector).Continue(t.Context(), endpoint(f.server, "back.a", false), position)
	wantPermanent(t, err, "restored from a backup")
	wantPermanent(t, publish(3), "no messages from publications 2 to 2")
	f.put("out", "of another writer")
	if err := publish(3); err != nil {
		t.Error(err)
	}
}

func TestReleasedPosition(t *testing.T) {
	var f *testStream
	connectortest.Sales(func(t *testing.T, releaseDir string, capturing bool) (string, func(int)) {
		f = startTestStream(t, "sales")
		put := func(n int) { f.put("a", connectortest.Sale(n)) }
		if capturing {
			f.create()
			for n := 1; n <= 3; n++ {
				put(n)
			}
		} else {
			f.server.Stop(t)
			connectortest.CopyDir(t, filepath.Join(releaseDir, "server"), filepath.Join(f.server.Data, "$G"))
			f.server.Restart(t)
			f.js = connectTo(t, f.server)
		}
		connectortest.InstallConnector(t, "nats")
		t.Setenv("RUNINK_SECRET_NATS", f.server.User+":"+f.server.Password)
		return `@source("nats://` + f.server.Address + `/sales.a", follow=true, name=sales) @secret("nats", as="auth")`, put
	}, func(t *testing.T, releaseDir string) {
		f.server.Stop(t)
		connectortest.CopyDir(t, filepath.Join(f.server.Data, "$G"), filepath.Join(releaseDir, "server"))
	}).Test(t)
}
