package debezium

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func eventWithSchema(field, value string) []byte {
	return fmt.Appendf(nil, `{"schema":{"fields":[{"field":"after","fields":[{"field":"v",%s}]}]},"payload":{"after":{"v":%s},"op":"u"}}`, field, value)
}

const decimal = `"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":`

var values = []struct{ field, value, want string }{
	{decimal + `{"scale":"4"}`, `"CSo="`, `0.2346`},
	{decimal + `{"scale":"2"}`, `"+w=="`, `-0.05`},
	{decimal + `{"scale":"2"}`, `"1234"`, `-26588.24`}, // base64 that looks like a number
	{decimal + `{"scale":"-2"}`, `"AIA="`, `12800`},
	{decimal + `{"scale":"2"}`, `12.5`, `12.5`},
	{decimal + `{"scale":"2"},"default":"AQ=="`, `null`, `null`},
	{`"name":"io.debezium.data.VariableScaleDecimal"`, `{"scale":1,"value":"aQ=="}`, `"10.5"`},
	{`"name":"io.debezium.time.Date"`, `-1`, `"1969-12-31"`},
	{`"name":"org.apache.kafka.connect.data.Timestamp"`, `1500`, `"1970-01-01T00:00:01.5Z"`},
	{`"name":"io.debezium.time.MicroTimestamp"`, `-1`, `"1969-12-31T23:59:59.999999Z"`},
	{`"name":"io.debezium.time.MicroTimestamp"`, `253402214400000000`, `"9999-12-31T00:00:00Z"`},
	{`"name":"io.debezium.time.MicroTimestamp"`, `9223372036825200000`, `"infinity"`},
	{`"name":"io.debezium.time.NanoTimestamp"`, `1`, `"1970-01-01T00:00:00.000000001Z"`},
	{`"name":"io.debezium.time.MicroTime"`, `-3020399500000`, `"-838:59:59.5"`},
	{`"name":"io.debezium.data.Json"`, `"{\"a\":\n 1}"`, `{"a":1}`},
	{`"type":"bytes"`, `"AP8="`, `"\\x00ff"`},
	{`"type":"int64"`, `9007199254740993`, `9007199254740993`},
	{`"type":"array","items":{"name":"io.debezium.time.Date"}`, `[0, null]`, `["1970-01-01",null]`},
}

func TestValues(t *testing.T) {
	p := NewParser(nil, "") // shared, so that each event changes the schema
	for _, tt := range values {
		if e, err := p.Parse(eventWithSchema(tt.field, tt.value), nil); err != nil || e.Action != Put || string(e.Row) != `{"v":`+tt.want+`}` {
			t.Errorf("%s %s: got %s, %v; want %s", tt.field, tt.value, e.Row, err, tt.want)
		}
	}
}

func TestPlaceholders(t *testing.T) {
	const text = `"__debezium_unavailable_value"`
	for _, value := range []string{
		text, "[" + text + "]", "{" + text + ":" + text + "}", fmt.Sprintf("%q", "{"+text+":"+text+"}"),
		`"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="`, `["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]`,
		strings.ReplaceAll(fmt.Sprint([]byte(strings.Trim(text, `"`))), " ", ","),
	} {
		if e, err := NewParser(nil, "").Parse(eventWithSchema(`"name":"io.debezium.data.Json"`, value), nil); err != nil || e.Action != Patch || string(e.Row) != "{}" {
			t.Errorf("%s: got %s, %v; want an empty patch", value, e.Row, err)
		}
	}
}

func TestUnsupportedEvents(t *testing.T) {
	for event, want := range map[string]string{
		`{"id":1}`:                             "not a Debezium change event",
		`{"op":"c","after":"{}"}`:              "not a row",
		`{"op":"c","after":{"v":"unchanged"}}`: "primary key changes",
	} {
		if _, err := NewParser(nil, "unchanged").Parse([]byte(event), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", event, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, tt := range values {
		f.Add(eventWithSchema(tt.field, tt.value))
	}
	f.Fuzz(func(t *testing.T, event []byte) {
		if !json.Valid(event) {
			return
		}
		if e, err := NewParser(nil, "").Parse(bytes.TrimSpace(event), nil); err == nil && e.Row != nil && !json.Valid(e.Row) {
			t.Errorf("%s gives %s", event, e.Row)
		}
	})
}
