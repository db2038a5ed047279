package delta

import (
	"fmt"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/RoaringBitmap/roaring/v2"

	"github.com/runink/runink/sdk/connector"
)

func add(path string) string    { return fmt.Sprintf(`{"add":{"path":%q}}`, path) }
func remove(path string) string { return fmt.Sprintf(`{"remove":{"path":%q}}`, path) }

func TestLog(t *testing.T) {
	const (
		v2      = "checkpoint.3a0d65cd-4056-49b8-937b-95f9e3ee90e5."
		sidecar = `{"sidecar":{"path":"s.parquet"}}`
	)
	meta, withVector := metadataAction("name", ""), `{"add":{"path":"a","deletionVector":`+inlineVector(1)+`}}`
	commit := func(actions ...string) func(*fixture) { return func(f *fixture) { f.commit(3, actions...) } }
	firstPart := func(f *fixture) {
		f.checkpoint(logPath(1, "checkpoint.0000000001.0000000002.parquet"), protocolAction, add("x"))
		f.write("_delta_log/_last_checkpoint", []byte(`{"version":1}`))
	}
	expire := func(f *fixture) {
		f.checkpoint(logPath(2, "checkpoint.parquet"), protocolAction, meta, add("x"))
		check(t, os.Remove(f.path(logPath(0, "json"))))
	}
	const compact = `{"remove":{"path":"a","dataChange":false}}`
	optimize := func(f *fixture) {
		f.commit(3, remove("a"), withVector)
		f.commit(4, compact, add("c"))
	}
	stamp := commit(`{"commitInfo":{"inCommitTimestamp":50000}}`, add("c"),
		metadataAction("name", `,"delta.enableInCommitTimestamps":"true","delta.inCommitTimestampEnablementVersion":"3"`))
	for name, tc := range map[string]struct {
		change              func(*fixture)
		option, want, error string
	}{
		"latest":                  {want: "2 a b"},
		"version":                 {option: "version=1", want: "1 a"},
		"future version":          {option: "version=3", error: "latest version is 2"},
		"negative version":        {option: "version=-1", error: "not a version"},
		"time":                    {option: "as_of=1970-01-01T01:00:20+01:00", want: "1 a"},
		"time before the table":   {option: "as_of=1970-01-01", error: "no commit at or before"},
		"in-commit timestamp":     {change: stamp, option: "as_of=1970-01-01T00:00:50Z", want: "3 a b c"},
		"before that timestamp":   {change: stamp, option: "as_of=1970-01-01T00:00:49Z", want: "2 a b"},
		"added twice":             {change: commit(add("a")), want: "3 a b"},
		"decoded once":            {change: commit(add("c%2520+d")), want: "3 a b c%20+d"},
		"vector before remove":    {change: commit(withVector, remove("a")), want: "3 a b"},
		"vector without remove":   {change: commit(withVector), error: "twice"},
		"other spelling":          {change: func(f *fixture) { f.commit(3, remove("file:"+f.path("%61"))) }, want: "3 b"},
		"unknown feature":         {change: commit(`{"protocol":{"minReaderVersion":3,"readerFeatures":["catalogManaged"]}}`), error: "catalogManaged"},
		"unknown reader version":  {change: commit(`{"protocol":{"minReaderVersion":4}}`), error: "reader version 4"},
		"truncated commit":        {change: commit(add("c"), `{"add":`), error: "3.json:2"},
		"empty commit":            {change: commit(), error: "is empty"},
		"gap":                     {change: func(f *fixture) { f.commit(4, add("c")) }, error: "commit 3 is missing"},
		"checkpoint":              {change: expire, want: "2 x"},
		"expired":                 {change: expire, option: "version=1", error: "version 1 has expired"},
		"checkpoint lacks a part": {change: firstPart, want: "2 a b"},
		"compacted with a vector": {change: optimize, want: "4 b c"},
		"vector in a compaction":  {change: commit(withVector, compact), want: "3 a b"},
		"compacted after a checkpoint": {want: "4 c", change: func(f *fixture) {
			optimize(f)
			f.write(logPath(3, v2+"json"), []byte(protocolAction+"\n"+meta+"\n"+withVector))
		}},
		"compacted and restored": {want: "5 a b", change: func(f *fixture) {
			optimize(f)
			f.commit(5, remove("c"), withVector)
		}},
		"checkpoint in parts": {want: "2 b x y", change: func(f *fixture) {
			firstPart(f)
			f.checkpoint(logPath(1, "checkpoint.0000000002.0000000002.parquet"), meta, add("y"))
		}},
		"sidecar": {want: "3 b x", change: func(f *fixture) {
			f.write(logPath(1, v2+"json"), []byte(protocolAction+"\n"+meta+"\n"+sidecar))
			f.checkpoint("_delta_log/_sidecars/s.parquet", add("x"), add("y"))
			f.commit(3, remove("y"))
		}},
		"missing sidecar":      {want: "2 a b", change: func(f *fixture) { f.checkpoint(logPath(1, v2+"parquet"), protocolAction, meta, add("x"), sidecar) }},
		"truncated checkpoint": {want: "2 a b", change: func(f *fixture) { f.write(logPath(2, "checkpoint.parquet"), []byte("PAR1")) }},
		"earlier checkpoint": {want: "3 c x", change: func(f *fixture) {
			expire(f)
			f.commit(3, add("c"))
			f.write(logPath(3, "checkpoint.parquet"), []byte("PAR1"))
			f.write("_delta_log/_last_checkpoint", []byte(`{"version":3}`))
		}},
		"damaged checkpoint without commits": {error: "s.parquet", change: func(f *fixture) {
			expire(f)
			f.checkpoint(logPath(2, "checkpoint.parquet"), protocolAction, meta, sidecar)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.commit(1, add("a"))
			f.commit(2, add("b"))
			for v := range 3 {
				check(t, os.Chtimes(f.path(logPath(v, "json")), time.Time{}, time.Unix(int64(10+10*v), 0)))
			}
			if tc.change != nil {
				tc.change(f)
			}
			key, value, _ := strings.Cut(tc.option, "=")
			s := &source{}
			splits, err := s.Splits(t.Context(), connector.Endpoint{URI: "delta://" + f.path(""), Options: map[string]string{key: value}})
			if tc.error != "" {
				wantError(t, err, tc.error)
				return
			}
			check(t, err)
			got := s.listed.Snapshot
			for _, split := range splits {
				got += " " + path.Base(split.Name)
			}
			if got != tc.want {
				t.Errorf("version and files = %q, want %q", got, tc.want)
			}
		})
	}
}

func TestRemoteTableCannotNameLocalFiles(t *testing.T) {
	_, err := resolve("s3://lake/t", "file:///data/a.parquet")
	wantError(t, err, "refers to the local file")
}

func TestBoundsCoverTruncatedValues(t *testing.T) {
	for _, tc := range []struct{ typ, recorded, value string }{
		{"string", `"abc"`, "abc😀"},
		{"string", `"abc\ufffd"`, "abc😀"},
		{"string", `"abc\u007f"`, "abcü"},
		{"string", `"abc\ud83d"`, "abc😀"},
		{"timestamptz", `"2024-05-31T08:15:00.123Z"`, "2024-05-31T08:15:00.123999Z"},
		{"timestamptz", `"1850-01-01T01:01:01.000+00:53"`, "1850-01-01T00:07:33Z"},
		{"decimal(9,8)", `1E-8`, "0.00000001"},
		{"decimal(20,0)", `1e19`, "10000000000000000001"},
		{"double", `0.1`, "0.10000000149011612"},
		{"long", `9007199254740993`, "9007199254740993"},
		{"string", `null`, "a"},
	} {
		stats := parseStatistics(fmt.Sprintf(`{"minValues":{"c":%s},"maxValues":{"c":%[1]s}}`, tc.recorded))
		if b := stats.bounds(&connector.Field{Type: tc.typ, FileNames: []string{"c"}}); b.Min != nil && (*b.Min > tc.value || *b.Max < tc.value) {
			t.Errorf("%+v: the bounds are %q and %q", tc, *b.Min, *b.Max)
		}
	}
}

func FuzzCommit(f *testing.F) {
	f.Add([]byte(protocolAction + "\n" + metadataAction("name", "") + "\n" + `{"add":{"path":"a","stats":"{\"minValues\":{\"c1\":1}}"}}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		x := newFixture(t)
		x.write(logPath(1, "json"), content)
		s := &source{}
		if _, err := s.Splits(t.Context(), connector.Endpoint{URI: "delta://" + x.path("")}); err == nil && s.listed.Snapshot != "1" {
			t.Errorf("version = %s, want 1", s.listed.Snapshot)
		}
	})
}

func TestDamagedBitmap(t *testing.T) {
	data := bitmapBytes(roaring.BitmapOf(3, 70000))
	for n := range data {
		if _, err := decodeBitmap(data[:n], 2); err == nil {
			t.Errorf("the first %d bytes were accepted", n)
		}
	}
	_, err := decodeBitmap(data, 3)
	wantError(t, err, "the log says 3")
}

func TestPartitionZone(t *testing.T) {
	zone := must(parseZone(map[string]string{optionZone: "America/Los_Angeles"}))
	for _, value := range []string{"2021-09-08 11:11:11.5", "2021-09-08T18:11:11.5Z"} {
		got := partitionValue(map[string]string{"c": value}, &connector.Field{Type: "timestamptz", FileNames: []string{"c"}}, zone)
		if *got != "2021-09-08T18:11:11.5Z" {
			t.Errorf("%s became %s", value, *got)
		}
	}
}

func TestBinaryPartition(t *testing.T) {
	f := &connector.Field{Type: "binary", FileNames: []string{"p"}}
	for value, want := range map[string]string{`\u00FF\u0000`: "ff00", "Hé\x01": "48c3a901", `\u0041b`: "5c753030343162"} {
		if got := *partitionValue(map[string]string{"p": value}, f, nil); got != want {
			t.Errorf("%q is read as %s, want %s", value, got, want)
		}
	}
}
