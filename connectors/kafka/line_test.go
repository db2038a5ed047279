package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAppendLine(t *testing.T) {
	all := metadataColumns{key: memberPrefix("k"), headers: memberPrefix("h"), timestamp: memberPrefix("t"), partition: memberPrefix("p"), offset: memberPrefix(`o"`)}
	const added = `"k":"\\xff","h":{"a":"b","c":null},"t":"2024-05-31T06:15:00.123Z","p":3,"o\"":7}` + "\n"
	for _, tt := range []struct {
		columns     metadataColumns
		value, want string
	}{
		{metadataColumns{}, `{"a": 1}`, "{\"a\": 1}\n"},
		{metadataColumns{}, " {\n\"a\": 1,\r\n \"b\": \"x y\"}\n", "{\"a\":1,\"b\":\"x y\"}\n"},
		{metadataColumns{}, "no\nJSON", `"no\nJSON"` + "\n"},
		{metadataColumns{}, "", ""},
		{all, "", "{" + added},
		{all, "{ }", "{ " + added},
		{all, `{"a": 1}`, `{"a": 1,` + added},
		{all, "[1]", "[1]\n"},
		{metadataColumns{offset: memberPrefix("o")}, `{"a":1}`, `{"a":1,"o":7}` + "\n"},
	} {
		m := &kgo.Record{
			Key: []byte{0xff}, Value: []byte(tt.value), Partition: 3, Offset: 7,
			Headers:   []kgo.RecordHeader{{Key: "a", Value: []byte("b")}, {Key: "c"}},
			Timestamp: time.Date(2024, 5, 31, 8, 15, 0, 123e6, time.FixedZone("", 7200)),
		}
		if got := string(tt.columns.appendLine(nil, m, nil)); got != tt.want {
			t.Errorf("appendLine(%q) = %q, want %q", tt.value, got, tt.want)
		}
	}
}
