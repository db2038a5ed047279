package kafka

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestKeys(t *testing.T) {
	const line = `{"list" : [1,{"id":"}"}] ,"text":"a\",\"id\":1", "\u0069d":12345678901234567890,"name":"a\u00e9","none":null}`
	for column, want := range map[string]string{
		"id": "12345678901234567890", "name": "aé", "list": `[1,{"id":"}"}]`, "text": `a","id":1`,
		"": "", "none": "", "missing": "",
	} {
		k := newKeyExtractor(column)
		if got, err := k.extract([]byte(line)); err != nil || string(got) != want || want == "" && got != nil {
			t.Errorf("key for column %s = %q, %v; want %q", column, got, err, want)
		}
	}
}

// The extractor must find the same value as package json.
func FuzzKeys(f *testing.F) {
	for _, line := range []string{`{}`, `{"a":1}`, ` { "b" : [ {"a":2} ] , "a" : "x\\" } `, `[]`, `{"a"`, `{"a":{"a":"}"},"b":1}`} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		var row map[string]json.RawMessage
		isRow := json.Unmarshal([]byte(line), &row) == nil && row != nil
		k := newKeyExtractor("a")
		got, err := k.rawValue([]byte(line))                                        // for an invalid row, the only requirement is not to panic
		mayHaveDuplicates := strings.Count(line, "a")+strings.Count(line, `\u`) > 1 // with duplicate names, package json uses the last one
		if isRow && (err != nil || string(got) != string(row["a"]) && !mayHaveDuplicates) {
			t.Errorf("rawValue(%q) = %q, %v; want %q", line, got, err, row["a"])
		}
	})
}
