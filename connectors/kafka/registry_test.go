package kafka

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	hamba "github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// registryTopic is a topic whose messages have schemas.
type registryTopic struct {
	*topic
	url string
	*sr.Client
}

// register adds a schema for the topic's messages.
func (w *registryTopic) register(t *testing.T, s sr.Schema) int {
	t.Helper()
	id, err := w.RegisterSchema(t.Context(), w.name+"-value", s, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// encoded encodes a value in the schema registry's wire format.
func encoded(t *testing.T, id int, schema string, value any) []byte {
	t.Helper()
	b, err := hamba.Marshal(hamba.MustParse(schema), value)
	if err != nil {
		t.Fatal(err)
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), b...)
}

func (w *registryTopic) endpoint(sink bool, options ...string) connector.Endpoint {
	return w.topic.endpoint(sink, append(options, "registry", w.url)...)
}

func TestRegistry(t *testing.T) {
	kafka, registry := servers.StartKafka(t, servers.KafkaOptions{}), servers.StartRegistry(t, "")
	c, err := sr.NewClient(sr.URLs(registry.URL))
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]func(*testing.T, *registryTopic){
		"evolved": testEvolved, "damaged": testDamaged, "keys": testKeys, "sink": testSink, "json": testJSON, "existing": testExisting,
		"debezium": testDebeziumAvro, "protobuf": testProtobuf, "numbers": testDeclaredNumbers, "headers": testSchemaInHeader,
	} {
		t.Run(name, func(t *testing.T) { test(t, &registryTopic{newTopic(t, kafka, name, 1), registry.URL, c}) })
	}
}

const (
	orderSchemaV1 = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"note","type":"string"}]}`
	orderSchemaV2 = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"total","type":"double","default":0}]}`
)

// Each message is decoded with the schema that it was written with.
func testEvolved(t *testing.T, w *registryTopic) {
	idV1, idV2 := w.register(t, sr.Schema{Schema: orderSchemaV1}), w.register(t, sr.Schema{Schema: orderSchemaV2})
	idJSON, err := w.RegisterSchema(t.Context(), "other", sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"object"}`}, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	w.put(t,
		&kgo.Record{Value: encoded(t, idV1, orderSchemaV1, map[string]any{"id": int64(1), "note": "a\nb"})},
		&kgo.Record{Value: encoded(t, idV2, orderSchemaV2, map[string]any{"id": int64(2), "total": 0.5})},
		&kgo.Record{Value: encoded(t, idV1, orderSchemaV1, map[string]any{"id": int64(3), "note": ""})},
		&kgo.Record{Value: append(binary.BigEndian.AppendUint32([]byte{0}, uint32(idJSON)), "{\n\"id\": 4}"...)},
		&kgo.Record{Value: []byte(`{"id":5}`)},
		&kgo.Record{Key: []byte("6")},
	)
	got := w.read(t, "registry", w.url, "offset", "o")
	const want = `{"id":1,"note":"a\nb","o":0}
{"id":2,"total":0.5,"o":1}
{"id":3,"note":"","o":2}
{"id":4,"o":3}
{"id":5,"o":4}
{"o":5}
`
	if len(got) != 1 || got[0] != want {
		t.Errorf("rows = %q, want %q", got, want)
	}
}

func testSchemaInHeader(t *testing.T, w *registryTopic) {
	byGUID := func(name string, s sr.Schema, index ...int) []kgo.RecordHeader {
		created, err := w.CreateSchema(t.Context(), w.name+"-"+s.Type.String(), s)
		if err != nil {
			t.Fatal(err)
		}
		value, err := new(sr.ConfluentHeader).AppendEncodeGUID(nil, created.GUID, index)
		if err != nil {
			t.Fatal(err)
		}
		return []kgo.RecordHeader{{Key: name, Value: value}}
	}
	avro := sr.Schema{Schema: orderSchemaV1}
	proto := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message A { bool a = 1; } message B { int32 id = 1; }`}
	prefixed := encoded(t, w.register(t, avro), orderSchemaV1, map[string]any{"id": int64(0), "note": "zero"})
	prefix, body := prefixed[:wireHeaderSize], prefixed[wireHeaderSize:] // The body starts with a zero byte too.
	w.put(t,
		&kgo.Record{Value: body, Headers: byGUID(valueSchemaHeader, avro)},
		&kgo.Record{Value: body, Headers: []kgo.RecordHeader{{Key: valueSchemaHeader}, {Key: valueSchemaHeader, Value: prefix}}},
		&kgo.Record{Value: []byte{8, 7}, Headers: byGUID(valueSchemaHeader, proto, 1)},
		&kgo.Record{Value: []byte{}, Headers: byGUID(valueSchemaHeader, proto, 1)},
		&kgo.Record{Key: body, Headers: append(byGUID(keySchemaHeader, avro), byGUID(valueSchemaHeader, avro)...)},
	)
	const want = `{"id":0,"note":"zero","k":null}
{"id":0,"note":"zero","k":null}
{"id":7,"k":null}
{"id":0,"k":null}
{"k":{"id":0,"note":"zero"}}
`
	if got := w.read(t, "registry", w.url, "key", "k"); len(got) != 1 || got[0] != want {
		t.Errorf("rows = %q, want %q", got, want)
	}
}

// If a message does not match its schema, it becomes a hexadecimal line, which preserves its bytes and is rejected
// later. An unavailable schema fails the run.
func testDamaged(t *testing.T, w *registryTopic) {
	id := w.register(t, sr.Schema{Schema: orderSchemaV1})
	w.put(t,
		&kgo.Record{Value: append(encoded(t, id, orderSchemaV1, map[string]any{"id": int64(1), "note": ""}), 7)},
		&kgo.Record{Value: []byte("\x00text")[:4]},
	)
	if got := w.read(t, "registry", w.url); !strings.HasPrefix(got[0], `\x00000000`) || !strings.HasSuffix(got[0], "020007\n\\x00746578\n") {
		t.Errorf("rows = %q, want two hexadecimal lines", got)
	}
	wantFailure := func(from, want string) {
		t.Helper()
		e := w.endpoint(false, "from", from)
		splits, err := w.Splits(t.Context(), e)
		if err == nil {
			err = w.Read(t.Context(), e, splits[0], &bytes.Buffer{})
		}
		if hint := wantPermanent(t, err, want).Hint; !strings.Contains(hint, "unknown_schema=reject") {
			t.Errorf("hint = %q, want it to mention unknown_schema=reject", hint)
		}
	}
	protobuf, err := w.RegisterSchema(t.Context(), "protobuf", sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message A { Missing a = 1; }`}, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	w.put(t,
		&kgo.Record{Value: []byte("\x00\x00\x0f\x00\x00a")},
		&kgo.Record{Value: append(binary.BigEndian.AppendUint32([]byte{0}, uint32(protobuf)), 0)},
	)
	wantFailure("2", "offset 2: schema registry: look up schema 983040")
	wantFailure("3", "cannot be read")
	w.put(t, &kgo.Record{Value: []byte(`{"after":1}`)})
	if got := w.read(t, "registry", w.url, "from", "2", "unknown_schema", "reject")[0]; !strings.HasPrefix(got, "\\x00000f000061\n\\x") || !strings.HasSuffix(got, "00\n"+`{"after":1}`+"\n") {
		t.Errorf("rows with unknown_schema=reject = %q, want two hexadecimal lines and the JSON message", got)
	}
	e := w.topic.endpoint(false, "from", "2", "unknown_schema", "reject", "registry", strings.Replace(w.url, "http://", "https://", 1))
	splits, err := w.Splits(t.Context(), e)
	if err != nil || w.Read(t.Context(), e, splits[0], &bytes.Buffer{}) == nil {
		t.Errorf("an unreachable registry caused messages to be rejected instead of failing the read: %v", err)
	}
}

// Keys can have schemas, too.
func testKeys(t *testing.T, w *registryTopic) {
	const schema = `{"type":"record","name":"Key","fields":[{"name":"id","type":"long"}]}`
	id, err := w.RegisterSchema(t.Context(), w.name+"-key", sr.Schema{Schema: schema}, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	w.put(t,
		&kgo.Record{Key: encoded(t, id, schema, map[string]any{"id": int64(7)}), Value: []byte(`{}`)},
		&kgo.Record{Key: []byte("text"), Value: []byte(`{}`)},
		&kgo.Record{Key: []byte{0, 0, 0, 0, 0, 0, 0, 9}, Value: []byte(`{}`)},
	)
	const want = `{"k":{"id":7}}` + "\n" + `{"k":"text"}` + "\n" + `{"k":"\u0000\u0000\u0000\u0000\u0000\u0000\u0000\t"}` + "\n"
	if got := w.read(t, "registry", w.url, "key", "k"); got[0] != want {
		t.Errorf("rows = %q, want %q", got, want)
	}
}

var orderColumns = []connector.Column{{Name: "id", Type: "int"}, {Name: "day", Type: "time", Layout: "2006-01-02"}, {Name: "note", Type: "string", Nullable: true}}

const orderRows = `{"id":1,"day":"2024-05-31","note":"a"}` + "\n" + `{"id":2,"day":"1969-12-31","note":null}` + "\n"

func (w *registryTopic) publish(t *testing.T, e connector.Endpoint, id, rows string) error {
	t.Helper()
	return w.Publish(t.Context(), e, connector.Publication{ID: w.name + id, Parts: []connector.Part{connectortest.Part(t, rows, int64(strings.Count(rows, "\n")))}})
}

// values returns the values of the topic's messages.
func (w *registryTopic) values(t *testing.T) [][]byte {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(w.server.Address), kgo.ConsumeTopics(w.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var out [][]byte
	for _, m := range c.PollFetches(t.Context()).Records() {
		out = append(out, m.Value)
	}
	return out
}

// A sink registers its rows' schema. When columns are added, it registers a new version, if the registry allows it.
func testSink(t *testing.T, w *registryTopic) {
	e := w.endpoint(true, "key", "id")
	e.Columns = orderColumns
	if err := w.Check(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	if _, err := w.SchemaByVersion(t.Context(), "sink-value", -1); !isNotFound(err) {
		t.Errorf("Check registered a schema: %v", err)
	}
	for _, id := range []string{"1", "1", "2"} {
		if err := w.publish(t, e, id, orderRows); err != nil {
			t.Fatal(err)
		}
	}
	s, err := w.SchemaByVersion(t.Context(), "sink-value", -1)
	if err != nil || s.Version != 1 {
		t.Fatalf("latest schema = %+v, %v; want version 1", s, err)
	}
	messages := w.values(t)
	if len(messages) != 4 || binary.BigEndian.Uint32(messages[0][1:]) != uint32(s.ID) {
		t.Fatalf("messages = %q, want 4 messages with schema ID %d", messages, s.ID)
	}
	var row struct {
		ID   int64   `avro:"id"`
		Note *string `avro:"note"`
	}
	if err := hamba.Unmarshal(hamba.MustParse(s.Schema.Schema), messages[0][wireHeaderSize:], &row); err != nil || row.ID != 1 || *row.Note != "a" {
		t.Errorf("decoded row = %+v, %v; want id 1 and note a", row, err)
	}
	if got := w.read(t, "registry", w.url); got[0] != orderRows+orderRows {
		t.Errorf("rows = %q, want orderRows twice", got)
	}

	e.Columns = append(slices.Clone(orderColumns), connector.Column{Name: "tax", Type: "float64", Nullable: true})
	if err := w.publish(t, e, "3", `{"id":3,"day":"2024-05-31","note":null,"tax":0.5}`); err != nil {
		t.Fatal(err)
	}
	if s, err := w.SchemaByVersion(t.Context(), "sink-value", -1); err != nil || s.Version != 2 {
		t.Errorf("latest schema = %+v, %v; want version 2", s, err)
	}
	if err := w.publish(t, e, "4", `{"id":3,"day":"yesterday","note":null}`); err == nil || !strings.Contains(err.Error(), "row 1: day: ") {
		t.Errorf("publish error = %v, want one in column day of row 1", err)
	}
	withBadRow := connector.Publication{
		ID: "left", Parts: []connector.Part{connectortest.Part(t, `{"id":3,"day":"2024-05-31"}`+"\n"+`{"id":4,"day":"yesterday"}`+"\n", 2)},
	}
	for range 2 { // a retry reports the same rows
		var refused []connector.Refused
		withBadRow.Refuse = func(r connector.Refused) error {
			refused = append(refused, r)
			return nil
		}
		if err := w.Publish(t.Context(), e, withBadRow); err != nil {
			t.Fatal(err)
		}
		if len(refused) != 1 || refused[0].Row != 2 || refused[0].Column != "day" || strings.Contains(refused[0].Reason, "yesterday") {
			t.Errorf("rejected rows = %+v, want column day of row 2, without its value in the reason", refused)
		}
	}
	if n := len(w.values(t)); n != 6 {
		t.Errorf("got %d messages, want 6", n)
	}
	e.Columns = []connector.Column{{Name: "id", Type: "string"}}
	wantPermanent(t, w.Check(t.Context(), e), "rejected the rows' schema for sink-value: ")
	wantPermanent(t, w.publish(t, e, "5", `{"id":"a"}`), "rejected the rows' schema")
	e = w.endpoint(true)
	e.Columns = []connector.Column{{Name: "the id", Type: "string"}}
	wantPermanent(t, w.Check(t.Context(), e), `column name "the id"`)
	e = w.endpoint(true, "messages", "json")
	wantPermanent(t, w.Check(t.Context(), e), "topic's messages are AVRO")
}

func testJSON(t *testing.T, w *registryTopic) {
	e := w.endpoint(true, "messages", "json")
	e.Columns = orderColumns
	for _, id := range []string{"1", "2"} {
		if err := w.publish(t, e, id, orderRows); err != nil {
			t.Fatal(err)
		}
	}
	s, err := w.SchemaByVersion(t.Context(), "json-value", -1)
	if err != nil || s.Version != 1 || s.Type != sr.TypeJSON {
		t.Fatalf("latest schema = %+v, %v; want version 1 of type JSON", s, err)
	}
	messages := w.values(t)
	if len(messages) != 4 || !json.Valid(messages[0][wireHeaderSize:]) || binary.BigEndian.Uint32(messages[0][1:]) != uint32(s.ID) {
		t.Errorf("messages = %q, want 4 JSON messages with schema ID %d", messages, s.ID)
	}
	if got := w.read(t, "registry", w.url); got[0] != orderRows+orderRows {
		t.Errorf("rows = %q, want orderRows twice", got)
	}
}

// Rows that fit an existing schema from another producer are written with that schema.
func testExisting(t *testing.T, w *registryTopic) {
	const schema = `{"type":"record","name":"Order","namespace":"org.example","fields":[{"name":"note","type":["string","null"]},{"name":"id","type":"int"},{"name":"state","type":{"type":"enum","name":"State","symbols":["NEW"]},"default":"NEW"}]}`
	w.register(t, sr.Schema{Schema: schema})
	e := w.endpoint(true)
	e.Columns = []connector.Column{{Name: "id", Type: "int"}, {Name: "note", Type: "string", Nullable: true}}
	if err := w.publish(t, e, "1", `{"id":1,"note":"a"}`); err != nil {
		t.Fatal(err)
	}
	if got := w.read(t, "registry", w.url); got[0] != `{"note":"a","id":1,"state":"NEW"}`+"\n" {
		t.Errorf("rows = %q, want one row in the existing schema", got)
	}
	if s, err := w.SchemaByVersion(t.Context(), "existing-value", -1); err != nil || s.Version != 1 {
		t.Errorf("latest schema = %+v, %v; want version 1", s, err)
	}
}

// The registry has its own credentials, and the Kafka credentials are never sent to it.
func TestRegistryCredentials(t *testing.T) {
	kafka, registry := servers.StartKafka(t, servers.KafkaOptions{}), servers.StartRegistry(t, "me:planted")
	w := &registryTopic{topic: newTopic(t, kafka, "secret", 1), url: registry.URL}
	e := w.endpoint(true)
	for auth, want := range map[string]string{
		`{"registry":"me:planted"}`: "", `{"registry":"me:planted!"}`: "not authorized", "": "Missing Authorization",
		`{"registry":"planted"}`: "invalid format", `{"planted":1}`: "invalid format",
	} {
		e.Auth = auth
		if err := w.Check(t.Context(), e); want != "" || err != nil {
			wantPermanent(t, err, want)
		}
	}
}

func TestInvalidRegistry(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	kafka := servers.StartKafka(t, servers.KafkaOptions{})
	w := &registryTopic{topic: newTopic(t, kafka, "none", 1), url: strings.Replace(web.URL, "http:", "https:", 1)}
	wantPermanent(t, w.Check(t.Context(), w.endpoint(true)), "schema registry: ")
}

// Values that look like text or integers keep their declared types in every language version.
func testDeclaredNumbers(t *testing.T, w *registryTopic) {
	const schema = `{"type":"record","name":"Numbers","fields":[{"name":"f","type":"double"},{"name":"whole","type":"float"},
		{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":38,"scale":10}}]}`
	id := w.register(t, sr.Schema{Schema: schema})
	for f, digits := range map[float64]string{9: "9", 10: "10000000000000000000000.0000000001", math.Inf(-1): "-1"} {
		d, _ := new(big.Rat).SetString(digits)
		w.put(t, &kgo.Record{Value: encoded(t, id, schema, map[string]any{"f": f, "whole": float32(4), "d": d})})
	}
	connectortest.InstallConnector(t, "kafka")
	const dsl = `Scenario: numbers

@source(%q, registry=%q)

@step("aggregate", key=[], f="max(f)", d="max(d)", whole="max(whole * 4000000000000000000)")

@sink("file://out.csv")

@dlq("file://rejected.jsonl")`
	dir := t.TempDir()
	if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, w.endpoint(false).URI, w.url)); err != nil {
		t.Fatal(err)
	}
	const want = "f,d,whole\n10,10000000000000000000000.0000000001,16000000000000000000\n"
	if got, err := os.ReadFile(filepath.Join(dir, "out.csv")); err != nil || string(got) != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}
