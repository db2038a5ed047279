package kafka

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// installBesideKcat installs the connector, and keeps kcat in the PATH.
func installBesideKcat(t *testing.T) {
	path := os.Getenv("PATH")
	connectortest.InstallConnector(t, "kafka")
	t.Setenv("PATH", os.Getenv("PATH")+string(filepath.ListSeparator)+path)
}

// produce writes lines of the form KEY|VALUE with kcat. An empty value is a tombstone.
func (o *topic) produce(t *testing.T, lines ...string) {
	t.Helper()
	o.kcat(t, strings.Join(lines, "\n")+"\n", "-P", "-K|", "-Z")
}

// lastValues returns what compaction would leave of a topic.
func (o *topic) lastValues(t *testing.T) map[string]string {
	t.Helper()
	values := map[string]string{}
	for line := range strings.Lines(o.kcat(t, "", "-C", "-e", "-Z", "-X", "fetch.wait.max.ms=10", "-f", `%k|%s\n`)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "|")
		values[key] = value
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "NULL" })
	return values
}

func TestTableCopy(t *testing.T) {
	t.Run("kfake", func(t *testing.T) {
		server := servers.StartKafka(t, servers.KafkaOptions{})
		testTableCopy(t, newTopic(t, server, "in", 4), newTopic(t, server, "out", 4), "")
	})
	t.Run("librdkafka", func(t *testing.T) {
		server := servers.StartKafkaMock(t)
		testTableCopy(t, &topic{server: server, name: "in"}, &topic{server: server, name: "out"}, `, protocol="2.0"`)
	})
}

// A filtered copy follows random upserts and tombstones through restarts and killed connectors.
func testTableCopy(t *testing.T, in, out *topic, options string) {
	installBesideKcat(t)
	out.produce(t, "none|")
	dir, random, want := t.TempDir(), rand.New(rand.NewPCG(1, 2)), map[string]string{}
	change := func() {
		var lines []string
		for range 100 {
			id, n, row := random.IntN(40), random.IntN(10), ""
			key := fmt.Sprintf(`{"id":%d}`, id)
			delete(want, key)
			if n > 2 {
				row = fmt.Sprintf(`{"id":%d,"n":%d}`, id, n)
			}
			if n > 4 {
				want[key] = row
			}
			lines = append(lines, fmt.Sprint(id, "|", row))
		}
		in.produce(t, lines...)
	}
	for range 2 {
		change()
		run := connectortest.Start(t, dir, fmt.Sprintf(`@checkpoint(every=50ms)
Scenario: Copy

@source("kafka://%s/in", follow=true, changes=upsert%[2]s)

@step("filter", where="n > 4")

@sink("kafka://%[1]s/out", mode=upsert, key=id, operation=op%[2]s)
`, in.server.Address, options), local.StreamOptions{State: filepath.Join(dir, "state")})
		isRight := func() bool { return maps.Equal(out.lastValues(t), want) }
		run.Until("the copy is right", isRight)
		change()
		connectortest.KillConnectors(t)
		run.Until("the copy is right again", isRight)
		run.Stop()
	}
}

// Totals follow a table's updates, and a group without rows gets a tombstone.
func TestTableTotals(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	installBesideKcat(t)
	in, out := newTopic(t, server, "in", 3), newTopic(t, server, "out", 2)
	in.produce(t, `1|{"shop":"a","n":1,"unused":1}`, `2|{"shop":"a","n":2}`, `3|{"shop":"b","n":4}`)
	run := connectortest.Start(t, t.TempDir(), fmt.Sprintf(`@checkpoint(every=50ms)
Scenario: Totals

@source("kafka://%s/in", follow=true, changes=upsert) @parallel(2)

@step("aggregate", key=[shop], total="sum(n)")

@sink("kafka://%[1]s/out", mode=upsert, key=shop)
`, server.Address), local.StreamOptions{})
	run.Until("both shops have totals", func() bool { return len(out.lastValues(t)) == 2 })
	in.produce(t, "2|", `3|{"shop":"a","n":8}`)
	want := map[string]string{`{"shop":"a"}`: `{"shop":"a","total":9}`}
	run.Until("one shop remains", func() bool { return maps.Equal(out.lastValues(t), want) })
	run.Stop()
}

// An order that follows a tombstone has no price, even if the join receives the tombstone only later.
func TestTombstoneEndsVersion(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	installBesideKcat(t)
	dir, prices, orders := t.TempDir(), newTopic(t, server, "prices", 1), newTopic(t, server, "orders", 1)
	prices.produce(t, `1|{"item":1,"price":10,"since":"2024-05-01T00:00:00Z"}`)
	for run, message := range []string{"2|", "1|"} {
		prices.produce(t, message)
		orders.produce(t, fmt.Sprintf(`1|{"item":1,"at":%q}`, time.Now().Format(time.RFC3339Nano)))
		r := connectortest.Start(t, dir, fmt.Sprintf(`@checkpoint(every=50ms)
Scenario: Prices

@source("kafka://%s/prices", follow=true, changes=upsert, name=prices)

@source("kafka://%[1]s/orders", follow=true, name=orders)

@step("join", from=orders, with=prices, on=item, asof="at >= since", kind=left) @window(time=[at, since])

@step("select", fields=[price])

@sink("file://out.jsonl")

@dlq("file://rejected.jsonl")
`, server.Address), local.StreamOptions{State: filepath.Join(dir, "state"), Drain: run == 1})
		r.Await("prices", int64(run+1))
		r.Await("orders", int64(run+1))
		r.Stop()
	}
	if got, err := os.ReadFile(filepath.Join(dir, "out.jsonl")); err != nil || string(got) != "{\"price\":10}\n{\"price\":null}\n" {
		t.Errorf("got %q (%v), want a price only for the first order", got, err)
	}
}

// changeLog is a run that writes a topic's changes to a file.
type changeLog struct {
	*connectortest.Running
	t    *testing.T
	file string
}

func (o *topic) logChanges(t *testing.T, options string) changeLog {
	dir := t.TempDir()
	return changeLog{connectortest.Start(t, dir, fmt.Sprintf(`@checkpoint(every=50ms)
Scenario: Log

@source("kafka://%s/%s", name="in", follow=true, on_error=fail, %s)

@sink("file://out.csv")
`, o.server.Address, o.name, options), local.StreamOptions{}), t, filepath.Join(dir, "out.csv")}
}

func (l changeLog) want(lines ...string) {
	l.t.Helper()
	l.Await("in", int64(len(lines)-1))
	l.Stop()
	if got, err := os.ReadFile(l.file); err != nil || string(got) != strings.Join(lines, "\n")+"\n" {
		l.t.Errorf("got %v\n%swant\n%s", err, got, strings.Join(lines, "\n"))
	}
}

const (
	truncateEvent = `|{"op":"t","source":{"table":"orders"}}`
	patchEvent    = `{"id":1}|{"op":"u","after":{"id":1,"price":"+w==","day":1,"note":"__debezium_unavailable_value"}}`
)

func TestDebezium(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	installBesideKcat(t)
	o := newTopic(t, server, "shop.orders", 1)
	o.produce(t, `{"schema":{},"payload":{"id":1}}|{"op":"r","after":{"id":1,"price":"ZA==","day":0,"note":"long"}}`)
	log := o.logChanges(t, `changes=debezium, encodings=["price=Decimal(2)", "day=Date"]`)
	log.Await("in", 1)
	remove := `{"id":1}|{"op":"d","before":{"id":1,"price":null},"after":null}`
	o.produce(t, patchEvent, remove, `{"id":1}|`, patchEvent, remove, // Debezium restarts, and repeats two events
		`{"id":2}|{"op":"c","after":{"id":2,"price":null,"day":null,"note":"x"}}`, truncateEvent)
	log.want("id,price,day,note,op", "1,1.00,1970-01-01,long,insert", "1,-0.05,1970-01-02,long,update", "1,-0.05,1970-01-02,long,delete", "2,,,x,insert", "2,,,x,delete")
}

func TestTableStops(t *testing.T) {
	server := servers.StartKafka(t, servers.KafkaOptions{})
	for name, tt := range map[string]struct {
		partitions                       int32
		changes, message, position, want string
	}{
		"a.orders":       {2, "debezium", truncateEvent, "", "order relative to the other partitions"},
		"routed":         {1, "debezium", truncateEvent, "", "may also hold other tables"},
		"keyless":        {1, "upsert", "|{}", "", "has no key"},
		"operation":      {1, "upsert", `1|{"op":1}`, "", "already has a column op"},
		"compacted":      {1, "debezium", patchEvent, "0 1 #0,true,0,0", "lacks the unchanged value of column note"},
		"new-key-schema": {2, "debezium", `{"schema":{"name":"a"},"payload":1}|` + "\n" + `{"schema":{"name":"b"},"payload":1}|`, "", "another schema"},
		"no-key-schema":  {2, "debezium", `{"schema":{},"payload":1}|` + "\n1|", "", "another schema"},
		"old-key-schema": {2, "debezium", "1|", "0 2 #0,false,7,0", "another schema"},
		"grown":          {2, "upsert", "1|{}", "0 1 #0,false,0,0", "more partitions than before"},
	} {
		t.Run(name, func(t *testing.T) {
			o, from := newTopic(t, server, name, tt.partitions), map[string]string{}
			o.produce(t, tt.message)
			if tt.position != "" {
				from[connector.SourceSplit("in", name+", partition 0")] = tt.position
			}
			wantPermanent(t, o.stream(t, wire.Stream{From: from}, "changes", tt.changes).Failure(), tt.want)
		})
	}
}

func TestExpiredTombstones(t *testing.T) {
	const retention = 100
	for name, tt := range map[string]struct {
		first, away       int64
		count             int32
		incomplete, fails bool
	}{
		"nothing was compacted": {5, 101, 3, false, false},
		"compacted recently":    {6, 99, 3, true, false},
		"a batch is missing":    {6, 101, 3, true, true},
		"a message is missing":  {5, 101, 2, true, true},
	} {
		batch := kmsg.RecordBatch{FirstOffset: tt.first, Length: 49, Magic: 2, LastOffsetDelta: 2, NumRecords: tt.count}
		var p tablePartition
		err := p.inspect(&kmsg.FetchResponseTopicPartition{RecordBatches: batch.AppendTo(nil)}, 5, tt.away, retention)
		if (err != nil) != tt.fails || p.incomplete != tt.incomplete {
			t.Errorf("%s: incomplete = %t, error = %v", name, p.incomplete, err)
		}
	}
}

func testDebeziumAvro(t *testing.T, w *registryTopic) {
	const envelope = `{"type":"record","name":"Envelope","fields":[{"name":"before","type":["null",{"type":"record","name":"Value","fields":[
		{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2,"connect.name":"org.apache.kafka.connect.data.Decimal"}},
		{"name":"at","type":["null",{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}]},
		{"name":"b","type":"bytes"}]}]},{"name":"after","type":["null","Value"]},{"name":"op","type":"string"}]}`
	installBesideKcat(t)
	row := map[string]any{"price": big.NewRat(3, 2), "at": int64(1), "b": []byte{1}}
	event := map[string]any{"before": nil, "after": map[string]any{"Value": row}, "op": "c"}
	w.put(t, &kgo.Record{Key: []byte("1"), Value: encoded(t, w.register(t, sr.Schema{Schema: envelope}), envelope, event)})
	w.logChanges(t, fmt.Sprintf("changes=debezium, registry=%q", w.url)).want("price,at,b,op", `1.50,1970-01-01T00:00:00.000001,\x01,insert`)
}

// The sink writes Protobuf and tombstones, and the source takes its column types from the schema.
func testProtobuf(t *testing.T, w *registryTopic) {
	installBesideKcat(t)
	if _, err := w.RegisterSchema(t.Context(), "state", sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; enum State { NEW = 0; }`}, -1, -1); err != nil {
		t.Fatal(err)
	}
	id := w.register(t, sr.Schema{
		Type: sr.TypeProtobuf, References: []sr.SchemaReference{{Name: "state.proto", Subject: "state", Version: 1}},
		Schema: `syntax = "proto3"; import "state.proto"; import "google/protobuf/duration.proto"; message Other {}
			message Order { optional uint64 id = 1; double x = 2; State state = 3; google.protobuf.Duration took = 4; }`,
	})
	e := w.endpoint(true, "messages", "protobuf", "message_type", "Order", "mode", "upsert", "key", "id", "operation", "op")
	e.Columns = []connector.Column{{Name: "id"}, {Name: "x"}, {Name: "took"}, {Name: "op"}}
	var refused []connector.Refused
	publish := func(rows ...string) {
		p := connector.Publication{ID: fmt.Sprint("protobuf", len(rows)), Parts: []connector.Part{connectortest.Part(t, strings.Join(rows, "\n"), int64(len(rows)))}}
		p.Refuse = func(r connector.Refused) error {
			refused = append(refused, r)
			return nil
		}
		if err := w.Publish(t.Context(), e, p); err != nil {
			t.Fatal(err)
		}
	}
	publish(`{"id":null,"x":0,"op":"insert"}`)
	if got, want := w.kcat(t, "", "-C", "-c1", "-f", "%k%s"), `{"id":null}`+string(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)))+"\x02\x02"; got != want {
		t.Errorf("message = %x, want %x", got, want)
	}
	log := w.logChanges(t, fmt.Sprintf("changes=upsert, registry=%q", w.url))
	log.Await("in", 1)
	publish(`{"id":1,"x":0.5,"took":"1m30s","op":"update"}`, `{"id":2,"op":"merge"}`, `{"id":null,"x":null,"op":"delete"}`)
	log.want("id,x,state,took,op", ",0,NEW,,insert", "1,0.5,NEW,1m30s,insert", ",0,NEW,,delete")
	if len(refused) != 1 || refused[0].Column != "op" {
		t.Errorf("refused = %+v, want the row with an unknown operation", refused)
	}
}
