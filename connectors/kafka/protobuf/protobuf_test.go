package protobuf

import (
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"
)

func testSchema(t testing.TB) *Schema {
	s, err := Compile(t.Context(), `syntax = "proto3"; package shop;
		import "old.proto"; import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
		import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
		import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
		enum State { NEW = 0; PAID = 1; }
		message Order {
			sint64 order_id = 1; optional string note = 2; State state = 3; map<int32, bool> flags = 4;
			message Line { uint64 n = 1; float x = 2; repeated bytes b = 3; }
		}
		message Known {
			google.protobuf.Timestamp at = 1; google.protobuf.Duration took = 2; google.protobuf.Int32Value n = 3;
			google.protobuf.Struct any = 4; google.type.Date day = 5;
			confluent.type.Decimal price = 6 [(confluent.field_meta) = { params: [{ key: "scale", value: "2" }] }];
		}
		message Printed {
			repeated TagsEntry tags = 1; Old old = 2; oneof choice { int32 a = 3; int32 b = 4; }
			message TagsEntry { option map_entry = true; string key = 1; string value = 2; }
		}`, map[string]string{"old.proto": `syntax = "proto2"; package shop; message Old { optional int32 size = 1 [default = 7]; }`})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

var examples = []struct{ name, message, hex, row string }{
	{"zeros are values", "", "00", `{"order_id":0,"note":null,"state":"NEW","flags":{}}`},
	{"long form of the first index", "", "0200 0803 1200 1809 220408021001", `{"order_id":-2,"note":"","state":"9","flags":{"2":true}}`},
	{"nested after a map", "shop.Order.Line", "040000 08ffffffffffffffffff01 15cdcccc3d 1a01ff", `{"n":18446744073709551615,"x":0.1,"b":["\\xff"]}`},
	{"infinity", "shop.Order.Line", "040000 150000807f", `{"n":0,"x":"Infinity","b":[]}`},
	{
		"well-known types", "shop.Known", "0202 0a0408011005 1202085a 1a00 22090a070a016112020800 2a0708e80f1002181d 32050a01fb1802",
		`{"at":"1970-01-01T00:00:01.000000005Z","took":"1m30s","n":0,"any":{"a":null},"day":"2024-02-29","price":"-0.05"}`,
	},
	{"explicit map entry, default and oneof", "shop.Printed", "0204 0a060a016b120176 1200 2000", `{"tags":{"k":"v"},"old":{"size":7},"a":null,"b":0}`},
}

func fromHex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestBothDirections(t *testing.T) {
	s := testSchema(t)
	for _, tt := range examples {
		rows, err := s.NewRows(tt.message, nil)
		if err != nil {
			t.Fatal(err)
		}
		written, err := rows.Append(nil, []byte(tt.row))
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		for _, b := range [][]byte{fromHex(t, tt.hex), written} {
			if got, err := s.AppendJSON(nil, b); err != nil || string(got) != tt.row {
				t.Errorf("%s: %x gives %s, %v; want %s", tt.name, b, got, err, tt.row)
			}
		}
	}
}

func TestInvalid(t *testing.T) {
	s := testSchema(t)
	for _, text := range []string{
		"", "01", "0206", "040002", "0008", "001201ff",
		"00 2204 0802 0a00", "0202 2207 0a05 0a0161 0800", "0204 0a05 0a016b 0800", // a map key twice, with two wire types
	} {
		if got, err := s.AppendJSON(nil, fromHex(t, text)); err == nil {
			t.Errorf("%s gives %s, want an error", text, got)
		}
	}
	for row, message := range map[string]string{
		`{"order_id":null}`: "", `{"order_id":1.5}`: "", `{"state":"LOST"}`: "", `{"other":1}`: "", `{"flags":[]}`: "",
		`{"a":1,"b":2}`: "shop.Printed", `{"a":2147483648}`: "shop.Printed",
	} {
		rows, err := s.NewRows(message, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := rows.Append(nil, []byte(row)); err == nil {
			t.Errorf("%s gives %x, want an error", row, got)
		}
	}
}

func FuzzAppendJSON(f *testing.F) {
	s := testSchema(f)
	for _, tt := range examples {
		f.Add(fromHex(f, tt.hex))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := s.AppendJSON(nil, b); err == nil && !json.Valid(got) {
			t.Errorf("%x gives %s", b, got)
		}
	})
}
