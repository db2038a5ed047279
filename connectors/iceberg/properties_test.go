package iceberg

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"
)

// set sets table properties of the form NAME=VALUE.
func (f *fixture) set(properties ...string) {
	f.edit(func(t *table, m object) {
		for _, p := range properties {
			name, value, _ := strings.Cut(p, "=")
			t.Properties[name] = value
		}
		m["properties"] = t.Properties
	})
}

// Snapshot n is 20.5-n days old. Each replaces the rows of the one before, except for the fourth.
func TestRetention(t *testing.T) {
	const day, maxAge = 86_400_000, "history.expire.max-snapshot-age-ms="
	type refs = map[string]reference
	for name, c := range map[string]struct {
		retain, properties string
		refs               refs
		want               string // the snapshots and references that remain
	}{
		"default":             {want: "[19 20] [main]"},
		"longer property":     {properties: fmt.Sprint(maxAge, 4*day), want: "[16 17 18 19 20] [main]"},
		"shorter property":    {properties: maxAge + "1", want: "[20] [main]"},
		"shorter option":      {retain: "1ms", properties: fmt.Sprint(maxAge, 2*day), want: "[18 19 20] [main]"},
		"longer option":       {retain: "2d", properties: maxAge + "1", want: "[18 19 20] [main]"},
		"largest age":         {properties: maxAge + "9223372036854775807"},
		"no garbage":          {properties: "gc.enabled=FALSE"},
		"minimum":             {properties: "history.expire.min-snapshots-to-keep=3", want: "[18 19 20] [main]"},
		"age of main":         {refs: refs{"main": {Snapshot: 20, Type: "branch", MaxSnapshotAge: 2 * day, MaxAge: 1}}, want: "[18 19 20] [main]"},
		"minimum of a branch": {refs: refs{"b": {Snapshot: 3, Type: "branch", MinSnapshots: 2}}, want: "[2 3 19 20] [b main]"},
		"age of a branch":     {refs: refs{"b": {Snapshot: 9, Type: "branch", MaxSnapshotAge: 13 * day}}, want: "[7 8 9 19 20] [b main]"},
		"rolled back":         {refs: refs{"main": {Snapshot: 10, Type: "branch"}}, want: "[10 20] [main]"},
		"old tags": {
			properties: fmt.Sprint("history.expire.max-ref-age-ms=", 5*day), want: "[2 17 19 20] [b c main]",
			refs: refs{"a": {Snapshot: 1, Type: "tag"}, "b": {Snapshot: 2, Type: "tag", MaxAge: 30 * day}, "c": {Snapshot: 17, Type: "tag"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTable(t, "mode=replace")
			for n := 1; n <= 20; n++ {
				w := f
				if n == 4 {
					w = f.writer()
				}
				w.check(w.publish(w.numbered(n, fmt.Sprint(items, ";", n, " a"))))
			}
			f.set(strings.Fields(c.properties)...)
			f.edit(func(t *table, m object) {
				for i := range t.Snapshots {
					t.Snapshots[i].Time = time.Now().UnixMilli() - int64(19-i)*day - day/2
				}
				for name, ref := range c.refs {
					ref.Snapshot = t.Snapshots[ref.Snapshot-1].ID
					t.Refs[name] = ref
				}
				m["snapshots"], m["refs"], m["current-snapshot-id"] = t.Snapshots, t.Refs, t.Refs[mainBranch].Snapshot
				m["snapshot-log"] = []logEntry{{t.Refs[mainBranch].Snapshot, t.LastUpdated}}
			})
			f.check(f.writer("retain=" + c.retain).client.expire(t.Context()))
			var kept []int64
			for _, s := range f.load().Snapshots {
				kept = append(kept, s.SequenceNumber)
				f.rowsOf(must(f.splits(fmt.Sprint("snapshot=", s.ID))))
			}
			if got := fmt.Sprint(kept, slices.Sorted(maps.Keys(f.load().Refs))); got != c.want && (c.want != "" || len(kept) != 20) {
				t.Errorf("kept %s, want %q", got, c.want)
			}
		})
	}
}

func TestWriteProperties(t *testing.T) {
	for property, want := range map[string]string{
		"comment=none":                                        "data ZSTD",
		"write.parquet.compression-codec=GZIP":                "data GZIP",
		"write.parquet.compression-codec=snappy":              "deletes [SNAPPY]",
		"write.parquet.compression-codec=brotli":              "data BROTLI",
		"write.parquet.compression-codec=lz4":                 "data LZ4_RAW",
		"write.delete.parquet.compression-codec=uncompressed": "deletes [UNCOMPRESSED]",
		"write.parquet.bloom-filter-enabled.column.name=true": "bloom true",
		"write.metadata.metrics.default=none":                 `counts 0, bound ""`,
		"write.metadata.metrics.column.name=counts":           `counts 2, bound ""`,
		"write.metadata.metrics.default=truncate(2)":          `bound "ab"`,
		"write.merge.mode=copy-on-write":                      "deletes []",
		"write.object-storage.enabled=true":                   "hashed true",
		"write.summary.partition-limit=5":                     "unused [write.summary.partition-limit]",
	} {
		f := newTable(t, "mode=upsert", "key=id")
		f.write(items)
		f.set(property)
		f.write(items + "; 1 abc; 2 abd")
		f.write(items + "; 1 abe")
		f.want("1 abe; 2 abd")
		last, got := f.load(), ""
		var deletes []string
		f.check(last.eachFileOf(t.Context(), last.current(), func(file *liveFile) error {
			for _, x := range append(file.deletes, file) {
				name := must(openParquet(must(last.store.open(t.Context(), x.FilePath())))).Metadata().RowGroups[0].Columns[1].MetaData
				if x != file {
					deletes = append(deletes, name.Codec.String())
				}
				got = fmt.Sprintf("data %s, bloom %t, counts %d, bound %q, hashed %t", name.Codec, name.BloomFilterOffset > 0,
					len(x.ValueCounts()), x.LowerBoundValues()[2], path.Base(path.Dir(x.FilePath())) != "data")
			}
			return nil
		}))
		if got = fmt.Sprintf("%s, deletes %v, unused %v", got, deletes, last.settings.unused); !strings.Contains(got, want) {
			t.Errorf("%s: got %s; want %s", property, got, want)
		}
	}
}

func TestUnsupportedProperties(t *testing.T) {
	for _, property := range []string{
		"write.format.default=orc", "write.delete.format.default=avro", "write.location-provider.impl=org.example.Paths",
		"write.parquet.compression-codec=lzo", "gc.enabled=no", "write.metadata.metrics.default=some",
	} {
		f := newTable(t)
		f.write(items + "; 1 a")
		f.set(property)
		f.write(items + "; 2 b")
		f.want("1 a; 2 b")
		name, _, _ := strings.Cut(property, "=")
		if s := f.load().settings; !slices.Equal(s.unused, []string{name}) || s.collectsGarbage == (name == "gc.enabled") {
			t.Errorf("%s: the sink warns of %q, and collects garbage: %t", property, s.unused, s.collectsGarbage)
		}
	}
	f := newTable(t, "retain=1ms")
	f.write(items)
	f.set("history.expire.max-snapshot-age-ms=30d")
	f.refused(f.client.expire(t.Context()), "=30d")
}
