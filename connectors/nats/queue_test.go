package nats

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/wait"
)

func TestWorkQueue(t *testing.T) {
	server := servers.StartNATS(t, servers.NATSOptions{})
	js := connectTo(t, server)
	for name, test := range map[string]func(*testStream){
		"crashes": queueCrashes, "zombie": queueZombie, "refusals": queueRefusals, "lost": queueLost, "pipeline": queuePipeline,
	} {
		t.Run(name, func(t *testing.T) {
			f := &testStream{T: t, server: server, js: js, name: name}
			f.createQueue(name + ".>")
			test(f)
		})
	}
}

func (f *testStream) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *testStream) createQueue(subject string) {
	var err error
	f.stream, err = f.js.CreateOrUpdateStream(f.Context(), jetstream.StreamConfig{Name: f.name, Subjects: []string{subject}, Retention: jetstream.WorkQueuePolicy})
	f.must(err)
}

func (f *testStream) awaitMessages(want uint64) {
	f.Helper()
	wait.For(f.Context(), f.T, "the committed messages are removed", func() error {
		info, err := f.stream.Info(f.Context())
		if err == nil && info.State.Msgs != want {
			err = fmt.Errorf("the queue has %d messages, want %d", info.State.Msgs, want)
		}
		return err
	})
}

// The reader ends before a commit, between a commit and its notification, or after both.
func queueCrashes(f *testStream) {
	random := rand.New(rand.NewPCG(1, 2))
	var sent, committed string
	var positions map[string]string
	f.put("b", "for another consumer")
	for i := range 60 {
		for j := range 1 + random.IntN(5) {
			f.put("a", fmt.Sprint(10*i+j))
			sent += fmt.Sprintln(10*i + j)
		}
		s := f.follow(positions)
		rows, point := s.Rows(1), random.IntN(3)
		if point > 0 {
			committed, positions = committed+rows, maps.Clone(s.Positions)
		}
		if point > 1 {
			s.Commit()
		}
		s.Close()
	}
	s := f.follow(positions)
	f.want(committed+s.ToEnd(), sent)
	s.Commit()
	f.awaitMessages(1)
}

// A process that never closed its consumer takes no messages from its successor.
func queueZombie(f *testStream) {
	f.put("a", "1")
	zombie := f.follow(nil)
	zombie.Rows(1)
	s := f.follow(nil)
	f.want(s.Rows(1), "1\n")
	f.put("a", "2", "3")
	f.want(s.Rows(2), "2\n3\n")
	zombie.Failure()
	f.awaitMessages(3)
}

func queueRefusals(f *testStream) {
	e := endpoint(f.server, f.name+".a", false)
	f.put("a", "1")
	wantPermanent(f.T, connectortest.Follow(f.T, new(natsConnector), e, wire.Stream{Temporary: true}).Failure(), "keeps no checkpoints")
	_, _, err := new(natsConnector).Continue(f.Context(), e, connector.Position{})
	wantPermanent(f.T, err, "work queue")
	_, err = f.stream.CreateConsumer(f.Context(), jetstream.ConsumerConfig{Durable: "other"})
	f.must(err)
	wantPermanent(f.T, f.follow(nil).Failure(), "already has a consumer")
	f.want(read(f.T, e), "1\n")
	f.awaitMessages(1)
}

func queueLost(f *testStream) {
	f.createQueue(f.name + ".a")
	f.put("a", "1", "taken by an earlier consumer")
	f.must(f.stream.DeleteMsg(f.Context(), 2))
	s := f.follow(nil)
	s.Rows(1)
	s.Commit()
	f.awaitMessages(0)
	f.want(s.ToEnd(), "")
	s.Close()
	f.put("a", "3")
	f.purge(3)
	wantPermanent(f.T, f.follow(s.Positions).Failure(), "unread messages may have been deleted")

	f.must(f.js.DeleteStream(f.Context(), f.name))
	f.createQueue(f.name + ".a")
	f.put("a", "new")
	wantPermanent(f.T, f.follow(s.Positions).Failure(), "recreated")
	f.awaitMessages(1)
}

// A backlog above the consumer's limit does not wait for the checkpoint interval, and survives killed connectors. The
// final checkpoint empties the queue.
func queuePipeline(f *testStream) {
	const rows = 5 * maxUnacknowledged / 2
	var in, want strings.Builder
	for i := range rows {
		fmt.Fprintf(&in, "{\"id\":%d}\n", i)
		fmt.Fprintf(&want, "%d,pipeline.a\n", i)
	}
	p := connector.Publication{ID: "p", Parts: []connector.Part{connectortest.Part(f.T, in.String(), rows)}}
	f.must(new(natsConnector).Publish(f.Context(), endpoint(f.server, "pipeline.a", true), p))
	connectortest.InstallConnector(f.T, "nats")
	f.Setenv("RUNINK_SECRET_NATS", f.server.User+":"+f.server.Password)
	dir := f.TempDir()
	start := func(interval string) *connectortest.Running {
		return connectortest.Start(f.T, dir, fmt.Sprintf(`@checkpoint(every=%s)
Scenario: Queue

@source("nats://%s/pipeline.*", name="in", follow=true, subject=origin, on_error=fail) @secret("nats", as="auth")

@sink("file://out.csv")
`, interval, f.server.Address), local.StreamOptions{State: filepath.Join(dir, "state")})
	}
	run := start("1h")
	for _, n := range []int64{1, maxUnacknowledged + 1} {
		run.Await("in", n)
		connectortest.KillConnectors(f.T)
	}
	run.Stop()
	run = start("50ms")
	run.Await("in", rows)
	run.Stop()
	f.awaitMessages(0)
	got, err := os.ReadFile(filepath.Join(dir, "out.csv"))
	f.must(err)
	f.want(string(got), "id,origin\n"+want.String())
}

func TestMirror(t *testing.T) {
	f := &testStream{T: t, server: servers.StartNATS(t, servers.NATSOptions{}), name: "origin"}
	f.js = connectTo(t, f.server)
	f.create()
	f.put("b", "{}", "{}")
	_, err := f.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "copy", Mirror: &jetstream.StreamSource{Name: "origin", FilterSubject: "origin.a"}})
	f.must(err)
	e := endpoint(f.server, "origin.a", false)
	e.Options = map[string]string{"stream": "copy", "subject": "s"}
	follow := func(from map[string]string) *connectortest.Stream {
		return connectortest.Follow(t, new(natsConnector), e, wire.Stream{From: from})
	}
	s := follow(nil)
	f.want(s.ToEnd(), "")
	f.put("a", `{"n": 1}`, "", "[2]")
	const want = `{"n": 1,"s":"origin.a"}` + "\n" + `{"s":"origin.a"}` + "\n[2]\n"
	f.want(s.Rows(3), want)
	f.want(read(t, e), want)
	s.Close()
	f.put("b", "{}")
	f.put("a", "3")
	f.want(follow(s.Positions).Rows(1), "3\n")
	wantPermanent(t, f.follow(s.Positions).Failure(), "does not apply to another stream")
	wantPermanent(t, follow(map[string]string{"origin": "1"}).Failure(), "does not apply to another stream")
}
