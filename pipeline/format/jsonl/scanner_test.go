package jsonl_test

import (
	"bytes"
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/tools/testenv"
)

// rec has a field of every type. decode reads it the way generated code does.
type rec struct {
	S string
	I int64
	U uint8
	F float64
	B bool
	T time.Time
	D time.Duration
}

func decode(data []byte) *sdk.Batch[rec] {
	b := &sdk.Batch[rec]{}
	b.Raw = data
	sc := jsonl.NewScanner(nil)
	sc.Reset(data, 0, &b.Slab)
	for sc.NextLine() {
		row := b.Append(sc.Origin())
		var seen uint64
		for sc.NextKey() {
			switch string(sc.Key()) {
			case "s":
				if sc.String(&row.S) {
					seen |= 1
				}
			case "i":
				sc.Int64(&row.I, 64)
			case "u":
				if u := uint64(0); sc.Uint64(&u, 8) {
					row.U = uint8(u)
				}
			case "f":
				sc.Float64(&row.F, 64)
			case "b":
				sc.Bool(&row.B)
			case "t":
				sc.Time(&row.T, "")
			case "d":
				sc.Duration(&row.D)
			default:
				sc.Skip()
			}
		}
		jsonl.Finish(sc, b, seen, nil)
	}
	return b
}

// reference decodes one line with encoding/json. ok is false if the line must be rejected.
func reference(line []byte) (r rec, ok bool) {
	line = bytes.TrimSuffix(bytes.TrimRight(bytes.TrimLeft(line, " \t\r\x1e"), " \t\r"), []byte(","))
	if !json.Valid(line) || !utf8.Valid(line) {
		return r, false
	}
	if trimmed := bytes.TrimLeft(line, " \t\r"); len(trimmed) == 0 || trimmed[0] != '{' {
		return r, false
	}
	// If a key is repeated, every value must be valid and the last one wins, so decode the members one by one.
	dec := json.NewDecoder(bytes.NewReader(line))
	dec.UseNumber()
	if _, err := dec.Token(); err != nil {
		return r, false
	}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return r, false
		}
		var raw json.RawMessage
		if err := dec.Decode(&raw); err != nil {
			return r, false
		}
		if string(raw) == "null" {
			continue
		}
		var s string
		if json.Unmarshal(raw, &s) == nil && strings.TrimSpace(s) == "" && slices.Contains([]string{"i", "u", "f", "b", "t", "d"}, key.(string)) {
			continue // an empty string is a missing value
		}
		if v, err := text.Bool(raw); key == "b" && err == nil {
			raw = json.RawMessage(strconv.FormatBool(v))
		}
		if strings.Contains("iufb", key.(string)) && key != "" { // numbers and booleans may be quoted
			if json.Unmarshal(raw, &s) == nil {
				s = strings.TrimSpace(s)
				if v, err := text.Bool([]byte(s)); key == "b" && err == nil {
					s = strconv.FormatBool(v)
				}
				if raw = json.RawMessage(s); !json.Valid(raw) || raw[0] == '"' || s == "null" {
					return r, false
				}
			}
			if whole := regexp.MustCompile(`^(-?\d+)\.0+$`).FindSubmatch(raw); whole != nil && key != "f" {
				raw = whole[1]
			}
		}
		switch key {
		case "s":
			r.S = string(raw)
			if strings.IndexByte("-0123456789", raw[0]) < 0 { // a number is read as text, exactly as written
				err = json.Unmarshal(raw, &r.S)
			}
			if unpaired.Match(paired.ReplaceAll(raw, nil)) { // encoding/json would replace it with U+FFFD
				return r, false
			}
		case "i":
			err = json.Unmarshal(raw, &r.I)
		case "u":
			err = json.Unmarshal(raw, &r.U)
		case "f":
			err = json.Unmarshal(raw, &r.F)
		case "b":
			err = json.Unmarshal(raw, &r.B)
		case "t":
			if err = json.Unmarshal(raw, &s); err == nil {
				r.T, err = text.Time([]byte(strings.TrimSpace(s)), "")
			}
		case "d":
			if err = json.Unmarshal(raw, &s); err == nil {
				r.D, err = text.Duration([]byte(strings.TrimSpace(s)))
			}
		}
		if err != nil {
			return r, false
		}
	}
	return r, true
}

var (
	paired   = regexp.MustCompile(`(?i)\\\\|\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}`)
	unpaired = regexp.MustCompile(`(?i)\\ud[89a-f]`)
)

func check(t interface{ Fatalf(string, ...any) }, data []byte) {
	b := decode(data)
	var rows []rec
	rejected := 0
	for line := range bytes.SplitSeq(data, []byte("\n")) {
		if len(bytes.Trim(line, " \t\r\x1e")) == 0 {
			continue
		}
		if r, ok := reference(line); ok {
			rows = append(rows, r)
		} else {
			rejected++
		}
	}
	if len(b.Rows) != len(rows) || len(b.Rejects) != rejected {
		t.Fatalf("rows = %d, rejects = %d; want %d and %d, as in encoding/json; input %q", len(b.Rows), len(b.Rejects), len(rows), rejected, data)
	}
	for i := range rows {
		g, w := b.Rows[i], rows[i]
		if g.S != w.S || g.I != w.I || g.U != w.U || math.Float64bits(g.F) != math.Float64bits(w.F) || g.B != w.B || !g.T.Equal(w.T) || g.D != w.D {
			t.Fatalf("row %d = %+v, want %+v, as in encoding/json; input %q", i, g, w, data)
		}
	}
	for _, r := range b.Rejects {
		if o := b.Original(r.Origin); o == nil || int64(r.Origin.Pos) != r.Origin.Offset || bytes.ContainsRune(o, '\n') {
			t.Fatalf("the rejected row's origin %+v is not a line of %q", r.Origin, data)
		}
	}
}

var seeds = []string{
	"{\"s\":\"a\"}\n{\"i\":1}\n{\"s\":\"b\"\"i\":2}\n{\"s\":\"c\"}\n", // a missing comma before a key that was the first key of an earlier line
	`{"s":"a","i":-12,"u":255,"f":1.5e3,"b":true,"t":"2001-02-03T04:05:06.7+02:00","d":"1h30m"}`,
	`{"s":0}`, `{"s":-1.50e3}`, `{"s":true}`, `{}`, ` { } `, "\n\r\n{\"s\":\"x\"}\r\n", `{"s":null,"i":null,"x":[1,{"y":"\u00e9"}],"i":3}`,
	`{"s":"\ud800x"}`, `{"s":"\ud83d\ude00\ude00"}`, `{"x":"\ud800","s":"a\n"}`, `{"s":"\ud83d\ude00x\"\\\/\b\f\n\r\t"}`, `{"s":"\u12"}`, `{"s":"a`, `{"s":"a"`, `{"s":"a"}x`, `{"s":"a"},`,
	`{"i":1.0}`, `{"i":1e2}`, `{"i":01}`, `{"i":-0}`, `{"i":9223372036854775808}`, `{"i":-9223372036854775808}`, `{"u":256}`, `{"u":-1}`,
	`{"f":-0}`, `{"f":1e400}`, `{"f":.5}`, `{"f":5.}`, `{"f":0.1234567890123456789}`, `{"f":9007199254740993}`, `{"f":"1"}`, `{"b":1}`, `{"b":0.0}`, `{"b":10}`, `{"b":truex}`, `{"i":""}`, `{"i":" 1 "}`, `{"t":" "}`, `{"b":""}`, `{"d":"01:00:00 "}`,
	`{"t":"2001-02-03"}`, `{"d":"x"}`, `[1]`, `x`, `{"s":"` + "\xff" + `"}`, `{"s":"` + "\x01" + `"}`, `{s:1}`, `{"s" : "a" , "i" : 1 }`, `{,}`, `{"s":"a",}`,
	`{"x":{"a":[[]],"b":{}},"i":5}`, `{"x":[1,]}`, `{"x":nul}`, `{"\u0073":"esc"}`, `{"x":-}`, "{\"s\":\"a\n\"}", `{"f":123456789012345678901234567890}`,
	"\x1e", "\x1e{\"i\":1}", "{\"i\":1}\x1e",
	// Key cache cases: the same keys as the previous line, different keys, a different order, escapes, and too many
	// keys.
	`{"i":1,"s":"a"}` + "\n" + `{"i":2,"s":"b"}` + "\n" + `{"s":"c","i":3}` + "\n" + `{"i" :4,  "s": "d"}` + "\n" + `{"i":5}` + "\n" + `{"i":6,"s":"e","u":7}` + "\n" + `{"i":8,"s":"f","u":9}`,
	`{"\u0069":1,"a long name of a column":2,"a long name of a volume":3}` + "\n" + `{"\u0069":1,"a long name of a volume":2,"a long name of a column":3}` + "\n" + `{"i":1,"a long name of a column":2}`,
	strings.Repeat(`{"s":"a","i":1}`+"\n"+`{"i":1,"s":"a"}`+"\n", 50),
	unordered + `{"u" : 1  "s" : "b" }` + "\n" + `{ , "s" : "b" }` + "\n" + `{ "s" : "b" }` + "\n" + `{ "\u0073" : "b",  "s" : "b" , "s" : "c" }` + "\n" + `{, "s" : "b"}`,
}

// unordered has enough unexpected keys that the scanner stops assuming a fixed key order.
var unordered = strings.Repeat(`{  "s"  :  "a" , "i" : 1, "u" : 2, "x" : 2 }`+"\n"+`{  "u"  :  1 , "s" : "a", "x" : 2, "i" : 2 }`+"\n", 50)

func TestSeeds(t *testing.T) {
	for _, s := range seeds {
		check(t, []byte(s))
	}
	check(t, []byte(strings.Join(seeds, "\n")))
}

func FuzzDecode(f *testing.F) {
	for _, s := range seeds {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) { check(t, data) })
}

// The output of AppendString and AppendFloat reads back unchanged with encoding/json.
func TestAppendRoundTrip(t *testing.T) {
	testenv.Needs(t, "the full number of random trials")
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.String().Draw(t, "s")
		var got string
		if err := json.Unmarshal(rawjson.AppendString(nil, s), &got); err != nil || got != s {
			t.Fatalf("string after round trip = %q, %v; want %q", got, err, s)
		}
		f := rapid.Float64().Draw(t, "f")
		b, err := text.AppendFloat(nil, f, 64)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := json.Marshal(f)
		back, _ := strconv.ParseFloat(string(b), 64)
		if !bytes.Equal(b, want) && math.Float64bits(back) != math.Float64bits(f) {
			t.Fatalf("text.AppendFloat(%v) = %s, want %s, as in encoding/json", f, b, want)
		}
	})
	if _, err := text.AppendFloat(nil, math.NaN(), 64); err == nil {
		t.Error("AppendFloat accepted NaN")
	}
	if got := rawjson.AppendString(nil, "a\xffb"); string(got) != `"a\ufffdb"` {
		t.Errorf("AppendString of invalid UTF-8 = %s, want %s", got, `"a\ufffdb"`)
	}
}

// A record belongs to the chunk that contains its first byte. Next finds the first line that ends at or after an
// offset, regardless of how much data was read.
func TestNext(t *testing.T) {
	f, err := jsonl.Open(&format.Source{}, format.Head{})
	if err != nil {
		t.Fatal(err)
	}
	data := []byte("ab\n\ncd\ne")
	for minEnd, want := range []int{3, 3, 3, 4, 7, 7, 7, -1, -1} {
		if got := f.Text().Next(data, minEnd, false); got != want {
			t.Errorf("Next(%d) = %d, want %d", minEnd, got, want)
		}
	}
}

func BenchmarkDecode(b *testing.B) {
	line := `{"s":"SLC","i":1234,"u":7,"f":12.25,"b":true}` + "\n"
	data := []byte(strings.Repeat(line, 5000))
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		if n := len(decode(data).Rows); n != 5000 {
			b.Fatalf("rows = %d, want 5000", n)
		}
	}
}
