package nats

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// testStream is a JetStream stream whose subject NAME.a the test follows.
type testStream struct {
	*testing.T
	server *servers.NATS
	js     jetstream.JetStream
	name   string
	stream jetstream.Stream
}

func testFollow(t *testing.T, server *servers.NATS, js jetstream.JetStream) {
	for name, test := range map[string]func(*testStream){
		"on": followResume, "much": followLarge, "deleted": followDeleted, "overtaken": followOvertaken, "anew": followRecreated,
	} {
		t.Run(name, func(t *testing.T) {
			f := &testStream{T: t, server: server, js: js, name: name}
			f.create()
			test(f)
		})
	}
}

func (f *testStream) create() {
	f.Helper()
	var err error
	if f.stream, err = f.js.CreateStream(f.Context(), jetstream.StreamConfig{Name: f.name, Subjects: []string{f.name + ".>"}}); err != nil {
		f.Fatal(err)
	}
}

func (f *testStream) put(subject string, messages ...string) {
	f.Helper()
	for _, m := range messages {
		if _, err := f.js.Publish(f.Context(), f.name+"."+subject, []byte(m)); err != nil {
			f.Fatal(err)
		}
	}
}

func (f *testStream) purge(lastSeq uint64) {
	f.Helper()
	if err := f.stream.Purge(f.Context(), jetstream.WithPurgeSequence(lastSeq+1)); err != nil {
		f.Fatal(err)
	}
}

func (f *testStream) follow(from map[string]string) *connectortest.Stream {
	return connectortest.Follow(f.T, new(natsConnector), endpoint(f.server, f.name+".a", false), wire.Stream{ID: "s", From: from})
}

func (f *testStream) want(got, want string) {
	f.Helper()
	if got != want {
		f.Errorf("rows = %.200q, want %.200q", got, want)
	}
}

func followResume(f *testStream) {
	f.put("a", "{\n\"a\": 1}", "", "2")
	f.put("b", "other")
	s := f.follow(nil)
	f.want(s.ToEnd(), read(f.T, endpoint(f.server, "on.a", false)))
	f.want(s.ToEnd(), "") // the end is reported repeatedly
	f.put("b", "other")
	f.put("a", "3")
	f.want(s.Rows(1), "3\n")
	s.Close()
	f.put("a", "4")
	f.want(f.follow(s.Positions).ToEnd(), "4\n")

	second := connectortest.Follow(f.T, new(natsConnector), endpoint(f.server, "on.a", false), wire.Stream{Copy: 1, Copies: 2})
	if head, _ := second.Next(); head.Splits == nil || len(*head.Splits) > 0 {
		f.Errorf("first frame of the second copy = %+v, want an empty split list", head)
	}
}

func followLarge(f *testStream) {
	const rows = 20_000
	var want strings.Builder
	for i := range rows {
		fmt.Fprintf(&want, "%0100d\n", i)
	}
	p := connector.Publication{ID: "much", Parts: []connector.Part{connectortest.Part(f.T, want.String(), rows)}}
	if err := new(natsConnector).Publish(f.Context(), endpoint(f.server, "much.a", true), p); err != nil {
		f.Fatal(err)
	}
	s := f.follow(nil)
	s.Next() // the list of splits
	head, first := s.Next()
	if n := strings.Count(first, "\n"); head.AtEnd || head.Lag != int64(rows-n) || len(first) > connector.PieceSize+101 {
		f.Errorf("first piece = %d rows with header %+v, want at most PieceSize plus one row, and the remaining rows as its lag", n, head)
	}
	s.Close()
	f.want(first+f.follow(s.Positions).ToEnd(), want.String())
}

// Deleting messages of other subjects does not count as data loss once the position has passed them.
func followDeleted(f *testStream) {
	f.put("a", "1")
	f.put("b", "2", "3")
	s := f.follow(nil)
	s.ToEnd()
	s.Close()
	f.purge(3)
	f.put("a", "4")
	s = f.follow(s.Positions)
	f.want(s.ToEnd(), "4\n")
	s.Close()
	f.put("a", "5", "6")
	f.purge(5)
	wantPermanent(f.T, f.follow(s.Positions).Failure(), "unread messages may have been deleted")
}

// The stream deletes messages while the pipeline is lagging.
func followOvertaken(f *testStream) {
	const messages = 200
	for range messages {
		f.put("a", strings.Repeat("1", 200<<10))
	}
	s := f.follow(nil)
	s.Rows(1)
	f.purge(messages - 1)
	wantPermanent(f.T, s.Failure(), "unread messages may have been deleted")
}

func followRecreated(f *testStream) {
	f.put("a", "1", "2")
	s := f.follow(nil)
	s.ToEnd()
	if err := f.js.DeleteStream(f.Context(), f.name); err != nil {
		f.Fatal(err)
	}
	f.create()
	f.put("a", "1", "2", "3")
	s.Failure()
	if e := wantPermanent(f.T, f.follow(s.Positions).Failure(), "recreated"); !strings.Contains(e.Hint, "--reread") {
		f.Errorf("hint = %q, want it to mention --reread", e.Hint)
	}
}

func TestFollowOutage(t *testing.T) {
	f := &testStream{T: t, server: servers.StartNATS(t, servers.NATSOptions{}), name: "away"}
	f.js = connectTo(t, f.server)
	f.create()
	f.put("a", "1")
	s := f.follow(nil)
	s.ToEnd()
	f.server.Stop(f.T)
	if e := s.Failure(); e.Permanent {
		f.Errorf("a server outage was reported as a permanent error: %v", e)
	}
	f.server.Restart(f.T)
	f.js = connectTo(t, f.server)
	f.put("a", "2")
	f.want(f.follow(s.Positions).ToEnd(), "2\n")
}
