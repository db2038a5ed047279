package nats

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestMain(m *testing.M) { connectortest.Main(m, new(natsConnector)) }

// wantPermanent fails the test unless err is a permanent error that contains want and has a hint. The error must not
// leak a secret; the secrets in these tests contain the word "planted".
func wantPermanent(t *testing.T, err error, want string) *connector.Error {
	t.Helper()
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || !e.Permanent || e.Hint == "" || !strings.Contains(err.Error(), want) || strings.Contains(err.Error()+e.Hint, "planted") {
		t.Errorf("error = %v (%#v), want a permanent error that contains %q and no secret", err, err, want)
		return &connector.Error{}
	}
	return e
}

func TestPlanErrors(t *testing.T) {
	for name, tt := range map[string]struct {
		uri, option, value string
		sink               bool
		field              string
	}{
		"no server":              {uri: "nats:///orders", field: "uri"},
		"no subject":             {uri: "nats://a", field: "uri"},
		"no port":                {uri: "nats://a:port/orders", field: "uri"},
		"credentials in the URI": {uri: "nats://me:planted@a/orders", field: "uri"},
		"a sink with a pattern":  {uri: "nats://a/orders.*", sink: true, field: "uri"},
		"an unknown option":      {uri: "nats://a/orders", option: "from", value: "planted", field: "from"},
		"not a boolean":          {uri: "nats://a/orders", option: "tls", value: "perhaps", field: "tls"},
	} {
		t.Run(name, func(t *testing.T) {
			e := connector.Endpoint{URI: tt.uri, Sink: tt.sink, Options: map[string]string{}}
			if tt.option != "" {
				e.Options[tt.option] = tt.value
			}
			_, err := new(natsConnector).Plan(e)
			if e := wantPermanent(t, err, ""); e.Field != tt.field {
				t.Errorf("got %+v, want an error in field %s", e, tt.field)
			}
		})
	}
}

func TestEgress(t *testing.T) {
	connectortest.Egress(t, new(natsConnector), connector.Endpoint{URI: "nats://shop.example.org/orders", Auth: "reader:planted"})
}

func endpoint(server *servers.NATS, subject string, sink bool) connector.Endpoint {
	return connector.Endpoint{URI: "nats://" + server.Address + "/" + subject, Sink: sink, Auth: server.User + ":" + server.Password}
}

func read(t *testing.T, e connector.Endpoint) string {
	t.Helper()
	splits, err := new(natsConnector).Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	if err := new(natsConnector).Read(t.Context(), e, splits[0], &text); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func connectTo(t *testing.T, server *servers.NATS) jetstream.JetStream {
	t.Helper()
	c, err := nats.Connect("nats://"+server.Address, nats.UserInfo(server.User, server.Password))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	js, err := jetstream.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

func TestServer(t *testing.T) {
	server := servers.StartNATS(t, servers.NATSOptions{})
	js := connectTo(t, server)
	for _, name := range []string{"read", "resume", "series", "killed", "busy", "restart"} {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}}); err != nil {
			t.Fatal(err)
		}
	}
	t.Run("read", func(t *testing.T) { testRead(t, server, js) })
	t.Run("resume", func(t *testing.T) { testResume(t, server, js) })
	t.Run("follow", func(t *testing.T) { testFollow(t, server, js) })
	t.Run("series", func(t *testing.T) { testSeries(t, server) })
	t.Run("killed", func(t *testing.T) { testKilled(t, server) })
	t.Run("busy", func(t *testing.T) { testBusy(t, server) })
	t.Run("refused", func(t *testing.T) { testPermanentErrors(t, server) })
	t.Run("large", func(t *testing.T) { testLarge(t, server, js) })
	t.Run("restart", func(t *testing.T) { testRestart(t, server) })
}

// A source reads the messages that existed when the run started.
func testRead(t *testing.T, server *servers.NATS, js jetstream.JetStream) {
	put := func(subject, text string) {
		t.Helper()
		if _, err := js.Publish(t.Context(), subject, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	e := endpoint(server, "read.a", false)
	if got := read(t, e); got != "" {
		t.Errorf("empty subject content = %q, want nothing", got)
	}
	put("read.a", "{\n\"a\": 1}")
	put("read.b", "2")
	put("read.a", "3")
	splits, err := new(natsConnector).Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	put("read.a", "4")
	var got bytes.Buffer
	if err := new(natsConnector).Read(t.Context(), e, splits[0], &got); err != nil || got.String() != "{\"a\":1}\n3\n" {
		t.Errorf("Read() = %q, %v; want messages 1 and 3", &got, err)
	}
	if got := read(t, endpoint(server, "read.*", false)); got != "{\"a\":1}\n2\n3\n4\n" {
		t.Errorf("wildcard subject content = %q, want all 4 messages", got)
	}
}

// All publications of a series share one connection, and a repeated publication adds no messages.
func testSeries(t *testing.T, server *servers.NATS) {
	s := new(natsConnector)
	connections := map[*nats.Conn]bool{}
	for _, p := range []connector.Publication{
		{ID: "1", Series: "s", Number: 1},
		{ID: "2", Series: "s", Number: 2},
		{ID: "2", Series: "s", Number: 2},
		{ID: "3", AtLeastOnce: true},
	} {
		p.Parts = []connector.Part{connectortest.Part(t, p.ID+"\n", 1)}
		if err := s.Publish(t.Context(), endpoint(server, "series.a", true), p); err != nil {
			t.Fatal(err)
		}
		connections[s.cachedPublisher.js.Conn()] = true
	}
	s.cachedPublisher.js.Conn().Close()
	if got := read(t, endpoint(server, "series.a", false)); got != "1\n2\n3\n" || len(connections) != 1 {
		t.Errorf("got %d connections and content %q, want 1 connection and messages 1 to 3", len(connections), got)
	}
}

// Within the stream's deduplication window, a killed publisher causes no duplicates.
func testKilled(t *testing.T, server *servers.NATS) {
	const rows = 3000
	var want strings.Builder
	newPublication := func(i int) connector.Publication {
		var text strings.Builder
		for row := range rows {
			fmt.Fprintf(&text, "{\"run\":%d,\"row\":%d}\n", i, row)
		}
		want.WriteString(text.String())
		return connector.Publication{ID: fmt.Sprint("run-", i), Parts: []connector.Part{connectortest.Part(t, text.String(), rows)}}
	}
	connectortest.Killed(t, endpoint(server, "killed.a", true), 8, newPublication, func(i int, done bool) {
		if !done {
			return // the stream has some of the messages, and will drop their duplicates
		}
		if got := read(t, endpoint(server, "killed.a", false)); got != want.String() {
			t.Fatalf("after publication %d, the %d messages are incomplete or out of order", i, strings.Count(got, "\n"))
		}
	})
}

// A publication that is interrupted by a server crash completes after at most one retry.
func testRestart(t *testing.T, server *servers.NATS) {
	const rows = 50_000
	var text strings.Builder
	for row := range rows {
		fmt.Fprintf(&text, "%d\n", row)
	}
	e := endpoint(server, "restart.a", true)
	p := connector.Publication{ID: "restart", Parts: []connector.Part{connectortest.Part(t, text.String(), rows)}}
	done := make(chan error)
	go func() {
		err := new(natsConnector).Publish(t.Context(), e, p)
		if connErr, ok := errors.AsType[*connector.Error](err); ok && !connErr.Permanent {
			err = new(natsConnector).Publish(t.Context(), e, p)
		}
		done <- err
	}()
	time.Sleep(100 * time.Millisecond)
	server.Stop(t)
	server.Restart(t)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	got := strings.Fields(read(t, endpoint(server, "restart.a", false)))
	slices.Sort(got)
	if n := len(got); n != rows || len(slices.Compact(got)) != rows {
		t.Errorf("got %d messages, want %d", n, rows)
	}
}

// A server that is temporarily too busy to respond receives the messages once it recovers.
func testBusy(t *testing.T, server *servers.NATS) {
	const rows = 2 * maxPending
	e := endpoint(server, "busy.a", true)
	p, err := parseEndpoint(e)
	if err != nil {
		t.Fatal(err)
	}
	c, js, err := open(t.Context(), &p, e.Auth, jetstream.WithPublishAsyncMaxPending(maxPending))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	server.Pause(t)
	done := make(chan error, 1)
	go func() {
		part := connectortest.Part(t, strings.Repeat("{}\n", rows), rows)
		done <- send(t.Context(), js, p.subject, &rejectedRows{pub: connector.Publication{ID: "busy", Parts: []connector.Part{part}}})
	}()
	select {
	case err := <-done:
		t.Errorf("send did not wait for the server: %v", err)
	case <-time.After(time.Second): // five times as long as the client library waits by default
	}
	server.Resume(t)
	if t.Failed() {
		return
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(read(t, endpoint(server, "busy.a", false)), "\n"); n != rows {
		t.Errorf("got %d messages, want %d", n, rows)
	}
}

// Rows that are too large for the server or the stream are skipped, and all other rows are written.
func testLarge(t *testing.T, server *servers.NATS, js jetstream.JetStream) {
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "large", Subjects: []string{"large"}, MaxMsgSize: 1000}); err != nil {
		t.Fatal(err)
	}
	var got []string
	p := connector.Publication{ID: "run/large", Parts: []connector.Part{
		connectortest.Part(t, "1\n"+strings.Repeat("2", 2<<20)+"\n3\n", 3), connectortest.Part(t, strings.Repeat("4", 2000)+"\n5\n", 2),
	}}
	wantPermanent(t, new(natsConnector).Publish(t.Context(), endpoint(server, "large", true), p), "maximum")
	p.Refuse = func(r connector.Refused) error {
		got = append(got, fmt.Sprintf("%d/%d %s", r.Part, r.Row, r.Reason))
		return nil
	}
	for range 2 {
		got = nil
		if err := new(natsConnector).Publish(t.Context(), endpoint(server, "large", true), p); err != nil {
			t.Fatal(err)
		}
		if want := []string{"0/2 too large for a message", "1/1 too large for a message"}; !slices.Equal(got, want) {
			t.Errorf("rejected rows: got %q, want %q", got, want)
		}
	}
	if got := read(t, endpoint(server, "large", false)); got != "1\n3\n5\n" {
		t.Errorf("stream content = %q, want rows 1, 3 and 5", got)
	}
}

func testPermanentErrors(t *testing.T, server *servers.NATS) {
	_, err := new(natsConnector).Splits(t.Context(), endpoint(server, "missing", false))
	wantPermanent(t, err, "stream not found")
	p := connector.Publication{ID: "refused", Parts: []connector.Part{connectortest.Part(t, "{}\n", 1)}}
	wantPermanent(t, new(natsConnector).Publish(t.Context(), endpoint(server, "missing", true), p), "stream not found")
	wantPermanent(t, new(natsConnector).Check(t.Context(), endpoint(server, "missing", true)), "stream not found")
	if err := new(natsConnector).Check(t.Context(), endpoint(server, "read.a", true)); err != nil {
		t.Error(err)
	}
	p.Parts = []connector.Part{connectortest.Part(t, strings.Repeat("x", 2<<20), 1)}
	wantPermanent(t, new(natsConnector).Publish(t.Context(), endpoint(server, "read.large", true), p), "maximum payload")
	e := endpoint(server, "read.a", false)
	for _, auth := range []string{"", "runink:planted", "planted"} {
		e.Auth = auth
		_, err := new(natsConnector).Splits(t.Context(), e)
		wantPermanent(t, err, "Authorization")
	}
	e.Options = map[string]string{"tls": "true"}
	_, err = new(natsConnector).Splits(t.Context(), e)
	wantPermanent(t, err, "secure connection")
}

// The server decides whether TLS is used. Its certificate is always verified.
func TestTLS(t *testing.T) {
	server := servers.StartNATS(t, servers.NATSOptions{TLS: true})
	e := endpoint(server, "secure", true)
	_, err := new(natsConnector).Splits(t.Context(), endpoint(server, "secure", false))
	wantPermanent(t, err, "certificate")

	c, err := nats.Connect("nats://"+server.Address, nats.UserInfo(server.User, server.Password), nats.RootCAs(server.Certificate))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	js, err := jetstream.New(c)
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "secure"})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", server.Certificate) // trusted by processes that start after this point
	newPublication := func(i int) connector.Publication {
		return connector.Publication{ID: fmt.Sprint(i), Parts: []connector.Part{connectortest.Part(t, strings.Repeat("{}\n", 1000), 1000)}}
	}
	connectortest.Killed(t, e, 4, newPublication, func(i int, done bool) {
		info, err := s.Info(t.Context())
		if err != nil || done && info.State.Msgs != uint64(i+1)*1000 {
			t.Errorf("after publication %d: got %d messages, %v; want 1000 per publication", i, info.State.Msgs, err)
		}
	})
}

func TestMutualTLS(t *testing.T) {
	server := servers.StartNATS(t, servers.NATSOptions{TLS: true, Mutual: true})
	e := endpoint(server, "secure", false)
	c, js, err := open(t.Context(), &parsedEndpoint{servers: []string{server.Address}}, connectortest.Secret(t, e.Auth, "ca", server.Certificate, "certificate", server.Certificate, "key", server.Key))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "secure"}); err != nil {
		t.Fatal(err)
	}
	connectortest.MutualTLS(t, e, server.Certificate, server.Key)
}
