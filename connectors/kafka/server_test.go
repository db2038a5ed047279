package kafka

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// topic is a topic on a test broker.
type topic struct {
	kafkaConnector
	server *servers.Kafka
	name   string
	client *kgo.Client
}

func clientOf(t *testing.T, server *servers.Kafka, name string) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(server.Address), kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func newTopic(t *testing.T, server *servers.Kafka, name string, partitions int32) *topic {
	t.Helper()
	c := clientOf(t, server, name)
	if _, err := kadm.NewClient(c).CreateTopic(t.Context(), partitions, 1, nil, name); err != nil {
		t.Fatal(err)
	}
	return &topic{server: server, name: name, client: c}
}

// put produces the messages sequentially.
func (o *topic) put(t *testing.T, messages ...*kgo.Record) {
	t.Helper()
	for _, m := range messages {
		if err := o.client.ProduceSync(t.Context(), m).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func (o *topic) endpoint(sink bool, options ...string) connector.Endpoint {
	e := connector.Endpoint{URI: "kafka://" + o.server.Address + "/" + o.name, Sink: sink, Options: map[string]string{}}
	for i := 0; i < len(options); i += 2 {
		e.Options[options[i]] = options[i+1]
	}
	return e
}

// endOffset returns the end offset of the first partition, including uncommitted messages.
func (o *topic) endOffset(t *testing.T) int64 {
	t.Helper()
	ends, err := kadm.NewClient(o.client).ListEndOffsets(t.Context(), o.name)
	if err != nil {
		t.Fatal(err)
	}
	return ends[o.name][0].Offset
}

// read returns the content of each split.
func (o *topic) read(t *testing.T, options ...string) []string {
	t.Helper()
	e := o.endpoint(false, options...)
	splits, err := o.Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	out := make([]string, len(splits))
	for i, split := range splits {
		var text bytes.Buffer
		if err := o.Read(t.Context(), e, split, &text); err != nil {
			t.Fatal(err)
		}
		out[i] = text.String()
	}
	return out
}

// kcat runs kcat, which uses a different client library from the connector's.
func (o *topic) kcat(t *testing.T, in string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "kcat", append([]string{"-b", o.server.Address, "-t", o.name, "-q"}, args...)...)
	cmd.Stdin = strings.NewReader(in)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("kcat: %v; run `make setup` to install it\n%s", err, &errs)
	}
	return string(out)
}

// Each run resumes where the previous one ended, in every partition.
func testResume(t *testing.T, o *topic) {
	e, position := o.endpoint(false), connector.Position{}
	run := func() string {
		t.Helper()
		splits, next, err := o.Continue(t.Context(), e, position)
		if err != nil {
			t.Fatal(err)
		}
		var text bytes.Buffer
		for _, split := range splits {
			if err := o.Read(t.Context(), e, split, &text); err != nil {
				t.Fatal(err)
			}
		}
		position = next
		return strings.ReplaceAll(text.String(), "\n", " ")
	}
	message := func(partition int32, text string) *kgo.Record {
		return &kgo.Record{Partition: partition, Value: []byte(text)}
	}
	if got := run(); got != "" {
		t.Errorf("run on an empty topic read %q, want nothing", got)
	}
	o.put(t, message(0, `{"n":1}`), message(1, `{"n":2}`))
	if got := run(); got != `{"n":1} {"n":2} ` {
		t.Errorf("second run read %q, want messages 1 and 2", got)
	}
	o.put(t, message(1, `{"n":3}`))
	if got := run() + run(); got != `{"n":3} ` {
		t.Errorf("following runs read %q, want message 3 once", got)
	}
	if _, err := kadm.NewClient(o.client).DeleteRecords(t.Context(), kadm.Offsets{o.name: {1: {Topic: o.name, Partition: 1, At: 2}}}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := o.Continue(t.Context(), e, connector.Position{At: `{"0":1,"1":1}`}); err == nil || !strings.Contains(err.Error(), "messages 1 to 1 of partition 1") {
		t.Errorf("Continue() after a deletion: error = %v, want a report of the deleted message", err)
	}
}

func testRecreatedTopic(t *testing.T, o *topic) {
	fill := func(n int) {
		for range n {
			o.put(t, &kgo.Record{Value: []byte("{}")})
		}
	}
	fill(3)
	e := o.endpoint(false)
	splits, position, err := o.Continue(t.Context(), e, connector.Position{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kadm.NewClient(o.client).DeleteTopic(t.Context(), o.name); err != nil {
		t.Fatal(err)
	}
	o = newTopic(t, o.server, o.name, 1)
	fill(2)
	for _, noNote := range []string{position.At, `{"0":1,"1":1}`} { // as stored by releases without notes
		_, _, err = o.Continue(t.Context(), e, connector.Position{At: noNote})
		wantPermanent(t, err, "recreated")
	}
	fill(3)
	_, _, err = o.Continue(t.Context(), e, position)
	if hint := wantPermanent(t, err, "recreated").Hint; !strings.Contains(hint, "--reread") {
		t.Errorf("hint = %q, want it to mention --reread", hint)
	}
	wantPermanent(t, o.Read(t.Context(), e, splits[0], &bytes.Buffer{}), "recreated")
}

func testCompacted(t *testing.T, o *topic) {
	if _, err := kadm.NewClient(o.client).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: cleanupPolicyConfig, Value: new("compact,delete")}}, o.name); err != nil {
		t.Fatal(err)
	}
	wantPermanent(t, o.Check(t.Context(), o.endpoint(true)), "compacted")
	e := o.endpoint(true, "key", "id")
	p := connector.Publication{ID: "compacted", Parts: []connector.Part{connectortest.Part(t, "{\"id\":null}\n{\"id\":\"\"}\n", 2)}}
	wantPermanent(t, o.Publish(t.Context(), e, p), "row 1: id has no value")
	var refused []int64
	p.Refuse = func(r connector.Refused) error {
		refused = append(refused, r.Row)
		return nil
	}
	if err := o.Publish(t.Context(), e, p); err != nil || !slices.Equal(refused, []int64{1}) || o.read(t)[0] != "{\"id\":\"\"}\n" {
		t.Errorf("rejected rows = %v, topic content = %q, error = %v; want only row 1 rejected", refused, o.read(t), err)
	}
}

func TestMutualTLS(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{TLS: true, Mutual: true})
	o := topic{server: server, name: "secure"}
	secret := connectortest.Secret(t, "", "ca", server.Certificate, "certificate", server.Certificate, "key", server.Key)
	s, ctx, err := open(t.Context(), &parsedEndpoint{brokers: []string{server.Address}, tls: true}, secret)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := kadm.NewClient(s.Client).CreateTopic(ctx, 1, 1, nil, o.name); err != nil {
		t.Fatal(err)
	}
	connectortest.MutualTLS(t, o.endpoint(false, "tls", "true"), server.Certificate, server.Key)
	e := o.endpoint(false)
	e.Auth = secret
	_, err = o.Splits(t.Context(), e)
	wantPermanent(t, err, "would not use TLS")
}

func TestServer(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	t.Run("splits", func(t *testing.T) { testSplits(t, newTopic(t, server, "splits", 3)) })
	t.Run("positions", func(t *testing.T) { testPositions(t, newTopic(t, server, "positions", 1)) })
	t.Run("resume", func(t *testing.T) { testResume(t, newTopic(t, server, "resume", 2)) })
	t.Run("recreated", func(t *testing.T) { testRecreatedTopic(t, newTopic(t, server, "anew", 1)) })
	t.Run("compacted", func(t *testing.T) { testCompacted(t, newTopic(t, server, "compacted", 1)) })
	t.Run("transactions", func(t *testing.T) { testTransactions(t, newTopic(t, server, "transactions", 1)) })
	t.Run("publish", func(t *testing.T) { testPublish(t, newTopic(t, server, "publish", 3)) })
	t.Run("killed", func(t *testing.T) { testKilled(t, newTopic(t, server, "killed", 3)) })
	t.Run("refused", func(t *testing.T) { testPermanentErrors(t, newTopic(t, server, "refused", 1)) })
	t.Run("large", func(t *testing.T) { testLarge(t, newTopic(t, server, "large", 1)) })
	t.Run("follow", func(t *testing.T) { testFollow(t, newTopic(t, server, "follow", 1)) })
	t.Run("stream", func(t *testing.T) { testStream(t, newTopic(t, server, "stream", 3)) })
	t.Run("stream from", func(t *testing.T) { testStreamFrom(t, newTopic(t, server, "stream-from", 2)) })
	t.Run("stream transactions", func(t *testing.T) { testStreamTransactions(t, newTopic(t, server, "stream-transactions", 1)) })
	t.Run("stream large", func(t *testing.T) { testStreamLarge(t, newTopic(t, server, "stream-much", 6)) })
	t.Run("stream lost", func(t *testing.T) { testStreamLost(t, newTopic(t, server, "stream-lost", 1)) })
	t.Run("series", func(t *testing.T) { testSeries(t, newTopic(t, server, "series", 1)) })
	t.Run("series killed", func(t *testing.T) { testSeriesKilled(t, newTopic(t, server, "series-killed", 1)) })
	t.Run("at least once", func(t *testing.T) { testAtLeastOnce(t, newTopic(t, server, "at-least-once", 1)) })
	t.Run("restart", func(t *testing.T) { // must be last, because it stops the server
		testRestart(t, newTopic(t, server, "restart", 1))
		testStreamOutage(t, newTopic(t, server, "stream-away", 1))
		testRestartWhileWriting(t, newTopic(t, server, "restart-while-writing", 3))
	})
}

// A source reads the messages that existed when the run started, including those that another client compressed.
func testSplits(t *testing.T, o *topic) {
	if got := o.read(t); len(got) != 1 || got[0] != "" {
		t.Errorf("empty topic content = %q, want one empty split", got)
	}
	o.put(t, &kgo.Record{Partition: 2, Key: []byte("k"), Value: []byte(`{"a":1}`)})
	o.kcat(t, "{\"a\":2}\n{\"a\":3}\n", "-P", "-p", "0", "-z", "lz4")
	e := o.endpoint(false, "partition", "p", "offset", "o", "key", "k")
	splits, err := o.Splits(t.Context(), e)
	if err != nil || len(splits) != 2 {
		t.Fatalf("Splits() = %+v, %v; want 2 splits", splits, err)
	}
	o.put(t, &kgo.Record{Partition: 0, Value: []byte(`{"a":4}`)}, &kgo.Record{Partition: 1, Value: []byte(`{"a":5}`)})
	for i, want := range []string{
		`{"a":2,"k":null,"p":0,"o":0}` + "\n" + `{"a":3,"k":null,"p":0,"o":1}` + "\n",
		`{"a":1,"k":"k","p":2,"o":0}` + "\n",
	} {
		var got bytes.Buffer
		if err := o.Read(t.Context(), e, splits[i], &got); err != nil || got.String() != want {
			t.Errorf("content of %s = %q, %v; want %q", splits[i].Name, &got, err, want)
		}
	}
}

func testPositions(t *testing.T, o *topic) {
	day := time.Date(2024, 5, 31, 0, 0, 0, 0, time.UTC)
	for i := range 5 {
		o.put(t, &kgo.Record{Value: fmt.Append(nil, i), Timestamp: day.AddDate(0, 0, i)})
	}
	for _, tt := range []struct{ from, to, want string }{
		{"", "", "0\n1\n2\n3\n4\n"},
		{"2", "", "2\n3\n4\n"},
		{"1", "3", "1\n2\n"},
		{"earliest", "2", "0\n1\n"},
		{"latest", "", ""},
		{"9", "", ""},
		{"2024-06-01", "2024-06-03T00:00:00Z", "1\n2\n"},
		{"2024-06-03T12:00:00", "2100-01-01", "4\n"},
	} {
		if got := o.read(t, "from", tt.from, "to", tt.to); len(got) != 1 || got[0] != tt.want {
			t.Errorf("content from %q to %q = %q, want %q", tt.from, tt.to, got, tt.want)
		}
	}
	if _, err := kadm.NewClient(o.client).DeleteRecords(t.Context(), kadm.Offsets{o.name: {0: {Topic: o.name, At: 2}}}); err != nil {
		t.Fatal(err)
	}
	if got := o.read(t); got[0] != "2\n3\n4\n" {
		t.Errorf("content after the deletion = %q, want messages 2 to 4", got)
	}
	_, err := o.Splits(t.Context(), o.endpoint(false, "from", "1"))
	wantPermanent(t, err, "starts at offset 2")
	err = o.Read(t.Context(), o.endpoint(false), connector.Split{Version: "0:1-5"}, &bytes.Buffer{})
	wantPermanent(t, err, "OFFSET_OUT_OF_RANGE")
}

// Messages of aborted or open transactions are not read. The topic ends with one aborted and one open transaction.
func testTransactions(t *testing.T, o *topic) {
	c, err := kgo.NewClient(kgo.SeedBrokers(o.server.Address), kgo.DefaultProduceTopic(o.name), kgo.TransactionalID("a test"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := c.ProduceSync(t.Context(), &kgo.Record{Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if err := c.EndTransaction(t.Context(), end); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := c.ProduceSync(t.Context(), &kgo.Record{Value: []byte("open")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := o.read(t); got[0] != "0\n" {
		t.Errorf("content = %q, want only the committed message 0", got)
	}
}

func testPublish(t *testing.T, o *topic) {
	parts := []connector.Part{connectortest.Part(t, "{\"id\":1}\n{\"id\":2}\n", 2), connectortest.Part(t, "{\"id\":1,\"a\":\"é\"}\n", 1)}
	for _, id := range []string{"run-1", "run-2", "run-1", "run-2"} {
		if err := o.Publish(t.Context(), o.endpoint(true, "key", "id"), connector.Publication{ID: id, Parts: parts}); err != nil {
			t.Fatal(err)
		}
	}
	if err := o.Publish(t.Context(), o.endpoint(true), connector.Publication{ID: "empty"}); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(o.kcat(t, "", "-C", "-e", "-f", `%k %s\n`), "\n")
	slices.Sort(lines)
	want := []string{"", `1 {"id":1,"a":"é"}`, `1 {"id":1,"a":"é"}`, `1 {"id":1}`, `1 {"id":1}`, `2 {"id":2}`, `2 {"id":2}`}
	if !slices.Equal(lines, want) {
		t.Errorf("kcat output = %q, want %q", lines, want)
	}
}

// A publisher may be killed at any time. Either all or none of its messages are visible, and none are duplicated.
func testKilled(t *testing.T, o *topic) {
	checkKilledPublishers(t, o.endpoint(true), 20, func() string { return strings.Join(o.read(t), "") })
}

func checkKilledPublishers(t *testing.T, e connector.Endpoint, kills int, read func() string) {
	const rows = 2000
	newPublication := func(i int) connector.Publication {
		var text strings.Builder
		for row := range rows {
			fmt.Fprintf(&text, "{\"run\":%d,\"row\":%d}\n", i, row)
		}
		return connector.Publication{ID: fmt.Sprint("killed-", i), Parts: []connector.Part{connectortest.Part(t, text.String(), rows)}}
	}
	connectortest.Killed(t, e, kills, newPublication, func(i int, done bool) {
		countBefore, countAfter := i*rows, (i+1)*rows
		lines := strings.Fields(read())
		for !done && len(lines) != countBefore && len(lines) != countAfter { // the killed publisher's last request takes effect one partition at a time
			lines = strings.Fields(read())
		}
		slices.Sort(lines)
		if n := len(slices.Compact(slices.Clone(lines))); n != len(lines) || n != countAfter && (done || n != countBefore) {
			t.Fatalf("publication %d (done=%t): got %d messages, %d distinct; want complete publications without duplicates", i, done, len(lines), n)
		}
	})
}

func testPermanentErrors(t *testing.T, o *topic) {
	missing := topic{server: o.server, name: "missing"}
	_, err := missing.Splits(t.Context(), missing.endpoint(false))
	wantPermanent(t, err, "UNKNOWN_TOPIC")
	p := connector.Publication{ID: "refused", Parts: []connector.Part{connectortest.Part(t, "{}\n", 1)}}
	wantPermanent(t, missing.Publish(t.Context(), missing.endpoint(true), p), "UNKNOWN_TOPIC")
	wantPermanent(t, missing.Check(t.Context(), missing.endpoint(true)), "UNKNOWN_TOPIC")
	if err := o.Check(t.Context(), o.endpoint(true)); err != nil {
		t.Error(err)
	}

	p.Parts = append(p.Parts, connectortest.Part(t, `{"a":"`+strings.Repeat("x", 2<<20)+`"}`, 1))
	wantPermanent(t, o.Publish(t.Context(), o.endpoint(true), p), "row 1: the message is 2097160 bytes")
	if got := o.read(t); got[0] != "" {
		t.Errorf("topic size after a rejected publication = %d bytes, want 0", len(got[0]))
	}
}

func testRestart(t *testing.T, o *topic) {
	o.put(t, &kgo.Record{Value: []byte("1")})
	splits, err := o.Splits(t.Context(), o.endpoint(false))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 {
		if err := o.Read(ctx, o.endpoint(false), splits[0], &bytes.Buffer{}); err == nil {
			t.Fatal("a cancelled read succeeded")
		}
	}
	o.server.Stop(t)
	done := make(chan error)
	var got bytes.Buffer
	go func() { done <- o.Read(t.Context(), o.endpoint(false), splits[0], &got) }()
	time.Sleep(500 * time.Millisecond)
	o.server.Restart(t)
	if err := <-done; err != nil || got.String() != "1\n" {
		t.Errorf("Read() = %q, %v; want message 1", &got, err)
	}
}

// A publication that is interrupted by a restart completes after at most one retry.
func testRestartWhileWriting(t *testing.T, o *topic) {
	const rows = 200_000
	var text strings.Builder
	for row := range rows {
		fmt.Fprintf(&text, "{\"row\":%d}\n", row)
	}
	p := connector.Publication{ID: "restart", Parts: []connector.Part{connectortest.Part(t, text.String(), rows)}}
	done := make(chan error)
	go func() {
		err := o.Publish(t.Context(), o.endpoint(true), p)
		if e, ok := errors.AsType[*connector.Error](err); ok && !e.Permanent {
			err = o.Publish(t.Context(), o.endpoint(true), p)
		}
		done <- err
	}()
	time.Sleep(100 * time.Millisecond)
	o.server.Stop(t)
	o.server.Restart(t)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(strings.Join(o.read(t), ""), "\n"); n != rows {
		t.Errorf("got %d messages, want %d", n, rows)
	}
}

func TestLogin(t *testing.T) {
	for _, mechanism := range []string{saslPlain, saslScram256, saslScram512} {
		t.Run(mechanism, func(t *testing.T) {
			t.Parallel()
			server := servers.StartKafka(t, servers.KafkaOptions{User: strings.ToUpper(mechanism) + ":me:pass:planted"})
			o := topic{server: server, name: "missing"}
			e := o.endpoint(false, "sasl", mechanism, "tls", "false")
			for auth, want := range map[string]string{"me:pass:planted": "UNKNOWN_TOPIC", "planted": "invalid format", "": "no credentials"} {
				e.Auth = auth
				_, err := o.Splits(t.Context(), e)
				wantPermanent(t, err, want)
			}
			e.Auth = "me:planted"
			_, err := o.Splits(t.Context(), e) // this broker just closes the connection
			if e, ok := errors.AsType[*connector.Error](err); !ok || !strings.Contains(e.Hint, "credentials") || strings.Contains(e.Error(), "planted") {
				t.Errorf("error for a wrong password = %v, want a hint about credentials and no secret", err)
			}
		})
	}
}

// TestExplain covers errors that the test broker never returns.
func TestExplain(t *testing.T) {
	for _, err := range []error{kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.GroupAuthorizationFailed, kerr.InvalidTransactionTimeout} {
		wantPermanent(t, explain(t.Context(), fmt.Errorf("broker 1: %w", err), "read %s", "a"), "read a: broker 1: "+err.Error())
	}
	for _, err := range []error{kerr.NotLeaderForPartition, kerr.ProducerFenced, kerr.ThrottlingQuotaExceeded} {
		if e, ok := errors.AsType[*connector.Error](explain(t.Context(), err, "read")); !ok || e.Permanent {
			t.Errorf("%v is treated as permanent", err)
		}
	}
}

func TestTLS(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{TLS: true})
	o := topic{server: server, name: "missing"}
	_, err := o.Splits(t.Context(), o.endpoint(false, "tls", "true"))
	wantPermanent(t, err, "certificate")
	_, err = o.Splits(t.Context(), o.endpoint(false))
	if err == nil || !strings.Contains(err.Error(), "TLS") {
		t.Errorf("error without TLS = %v, want it to mention TLS", err)
	}

	certificate, err := os.ReadFile(server.Certificate)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	c, err := kgo.NewClient(kgo.SeedBrokers(server.Address), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, nil, "secure"); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", server.Certificate) // trusted by processes that start after this point
	secure := topic{server: server, name: "secure"}
	checkKilledPublishers(t, secure.endpoint(true, "tls", "true"), 4, func() string {
		args := []string{"-X", "security.protocol=ssl", "-X", "ssl.ca.location=" + server.Certificate, "-C", "-e"}
		return secure.kcat(t, "", args...)
	})

	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	_, err = new(kafkaConnector).Splits(t.Context(), connector.Endpoint{URI: "kafka://" + web.Listener.Addr().String() + "/a", Options: map[string]string{"tls": "true"}})
	wantPermanent(t, err, "TLS")
}
