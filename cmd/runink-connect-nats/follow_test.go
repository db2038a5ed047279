package main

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

// followed is a stream whose subject NAME.a is followed.
type followed struct {
	*testing.T
	server *servers.NATS
	js     jetstream.JetStream
	name   string
	stream jetstream.Stream
}

func testFollow(t *testing.T, server *servers.NATS, js jetstream.JetStream) {
	for name, test := range map[string]func(*followed){
		"on": followOn, "much": followMuch, "deleted": followDeleted, "overtaken": followOvertaken, "anew": followAnew,
	} {
		t.Run(name, func(t *testing.T) {
			f := &followed{T: t, server: server, js: js, name: name}
			f.create()
			test(f)
		})
	}
}

func (f *followed) create() {
	f.Helper()
	var err error
	if f.stream, err = f.js.CreateStream(f.Context(), jetstream.StreamConfig{Name: f.name, Subjects: []string{f.name + ".>"}}); err != nil {
		f.Fatal(err)
	}
}

func (f *followed) put(subject string, messages ...string) {
	f.Helper()
	for _, m := range messages {
		if _, err := f.js.Publish(f.Context(), f.name+"."+subject, []byte(m)); err != nil {
			f.Fatal(err)
		}
	}
}

func (f *followed) purge(to uint64) {
	f.Helper()
	if err := f.stream.Purge(f.Context(), jetstream.WithPurgeSequence(to+1)); err != nil {
		f.Fatal(err)
	}
}

func (f *followed) follow(from map[string]string) *connectortest.Stream {
	return connectortest.Follow(f.T, new(stream), endpoint(f.server, f.name+".a", false), wire.Stream{ID: "s", From: from})
}

func (f *followed) want(got, want string) {
	f.Helper()
	if got != want {
		f.Errorf("the rows are %.200q, want %.200q", got, want)
	}
}

func followOn(f *followed) {
	f.put("a", "{\n\"a\": 1}", "", "2")
	f.put("b", "other")
	s := f.follow(nil)
	f.want(s.ToEnd(), read(f.T, endpoint(f.server, "on.a", false)))
	f.want(s.ToEnd(), "") // the report is repeated
	f.put("b", "other")
	f.put("a", "3")
	f.want(s.Rows(1), "3\n")
	s.Close()
	f.put("a", "4")
	f.want(f.follow(s.Positions).ToEnd(), "4\n")

	second := connectortest.Follow(f.T, new(stream), endpoint(f.server, "on.a", false), wire.Stream{Copy: 1, Copies: 2})
	if head, _ := second.Next(); head.Splits == nil || len(*head.Splits) > 0 {
		f.Errorf("the second copy begins with %+v", head)
	}
}

func followMuch(f *followed) {
	const rows = 20_000
	var want strings.Builder
	for i := range rows {
		fmt.Fprintf(&want, "%0100d\n", i)
	}
	p := connector.Publication{ID: "much", Parts: []connector.Part{connectortest.Part(f.T, want.String(), rows)}}
	if err := new(stream).Publish(f.Context(), endpoint(f.server, "much.a", true), p); err != nil {
		f.Fatal(err)
	}
	s := f.follow(nil)
	s.Next() // the splits
	head, first := s.Next()
	if n := strings.Count(first, "\n"); head.AtEnd || head.Lag != int64(rows-n) || len(first) > connector.PieceSize+101 {
		f.Errorf("the first piece has %d rows and %+v", n, head)
	}
	s.Close()
	f.want(first+f.follow(s.Positions).ToEnd(), want.String())
}

// Messages of other subjects that the stream deletes are no loss, once the position has passed them.
func followDeleted(f *followed) {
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
	refusal(f.T, f.follow(s.Positions).Failure(), "no run has read")
}

// The stream deletes messages while the pipeline is behind.
func followOvertaken(f *followed) {
	const messages = 200
	for range messages {
		f.put("a", strings.Repeat("1", 200<<10))
	}
	s := f.follow(nil)
	s.Rows(1)
	f.purge(messages - 1)
	refusal(f.T, s.Failure(), "no run has read")
}

func followAnew(f *followed) {
	f.put("a", "1", "2")
	s := f.follow(nil)
	s.ToEnd()
	if err := f.js.DeleteStream(f.Context(), f.name); err != nil {
		f.Fatal(err)
	}
	f.create()
	f.put("a", "1", "2", "3")
	s.Failure()
	if e := refusal(f.T, f.follow(s.Positions).Failure(), "made anew"); !strings.Contains(e.Hint, "--reread") {
		f.Errorf("the next step is %q", e.Hint)
	}
}

func TestFollowAway(t *testing.T) {
	f := &followed{T: t, server: servers.StartNATS(t, servers.NATSOptions{}), name: "away"}
	f.js = connectTo(t, f.server)
	f.create()
	f.put("a", "1")
	s := f.follow(nil)
	s.ToEnd()
	f.server.Stop(f.T)
	if e := s.Failure(); e.Permanent {
		f.Errorf("a server that is away is a permanent error: %v", e)
	}
	f.server.Restart(f.T)
	f.js = connectTo(t, f.server)
	f.put("a", "2")
	f.want(f.follow(s.Positions).ToEnd(), "2\n")
}
