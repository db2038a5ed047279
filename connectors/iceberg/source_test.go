package iceberg

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/apache/iceberg-go"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/testenv"
)

// file uploads a file of the kinds that only other writers make.
func (f *fixture) file(content iceberg.ManifestEntryContent, spec int, shop any, text string, ids ...int) iceberg.DataFile {
	w := encode(text, ids...)
	entry := must(f.load().upload(f.Context(), newFile{content, iceberg.ParquetFile, spec, map[int]any{1000: shop}, w.rows, w.content.Bytes()}))
	return entry.EqualityFieldIDs(ids).Build()
}

func (f *fixture) commit(files ...iceberg.DataFile) {
	f.check(f.client.change(f.Context(), func(t *table) (*update, error) { return newDraft(t, files).finish(f.Context()) }))
}

func TestDeletesOfOtherWriters(t *testing.T) {
	const data, equality, position = iceberg.EntryContentData, iceberg.EntryContentEqDeletes, iceberg.EntryContentPosDeletes
	const columns = "id:int shop:string tag:string"
	f := newTable(t, "partition_by=shop")
	f.write(columns + "; 1 a x; 1 b x; - a x; 2 a y; 3 b y; 4 b x")
	f.edit(func(t *table, m object) {
		m["partition-specs"] = []any{t.Specs[0], object{"spec-id": 1, "fields": []any{}}}
	})

	// Equality deletes apply only to earlier commits in their partition. Position deletes also apply to their own.
	added := f.file(data, 0, "a", columns+"; 1 a first; 1 a second")
	f.commit(added, f.file(equality, 0, "a", "id:int; 1; -", 1),
		f.file(position, 0, "a", "file_path:string pos:long; /other 1;"+added.FilePath()+" 0", filePathID, positionID))
	f.want("1 a second; 1 b x; 2 a y; 3 b y; 4 b x")

	// Unpartitioned deletes are global. They still apply after their column has been dropped or promoted.
	f.commit(f.file(equality, 1, nil, "renamed:string; y", 3))
	f.edit(func(t *table, m object) {
		m["schemas"] = append(t.Schemas, schema{Type: "struct", ID: 1, Fields: []field{{ID: 1, Name: "id", Type: dataType{kind: "long"}}, t.fields()[1]}})
		m["current-schema-id"] = 1
	})
	f.commit(f.file(equality, 1, nil, "id:long; 4", 1))
	f.want("1 a; 1 b")
}

// The table is written as streaming upserts do. The delete files are removed after their first use.
func TestEqualityDeletesAreReadOnce(t *testing.T) {
	for _, budget := range []int{500, 1 << 20} {
		f, random := newTable(t), rand.New(rand.NewPCG(1, 2))
		f.write("id:long")
		var ids [][]int
		var deleteFiles []string
		lastCommit := map[int]int{}
		for commit := range 12 {
			text := "id:long"
			ids = append(ids, random.Perm(40)[:10])
			for _, id := range ids[commit] {
				text += fmt.Sprint(";", id)
				lastCommit[id] = commit
			}
			deletes := f.file(iceberg.EntryContentEqDeletes, 0, nil, text, 1)
			deleteFiles = append(deleteFiles, deletes.FilePath())
			f.commit(f.file(iceberg.EntryContentData, 0, nil, text), deletes)
		}
		reader := &tables{}
		c := must(reader.open(f.endpoint()))
		c.budget = budget
		for commit, split := range must(f.splits())[:11] {
			deleted := must(reader.Deleted(t.Context(), f.endpoint(), split))
			for position, id := range ids[commit] {
				if want := lastCommit[id] > commit; deleted.Has(int64(position)) != want {
					t.Errorf("budget %d, commit %d, ID %d: want deleted = %t", budget, commit, id, want)
				}
			}
			c.store.discard(t.Context(), deleteFiles)
			deleteFiles = nil
			clear(c.store.cache)
		}
	}
}

func TestGapsInSnapshotLog(t *testing.T) {
	for name, c := range map[string]struct {
		next snapshot
		gap  bool
	}{
		"child":            {snapshot{Time: 30, SequenceNumber: 7, Parent: new(int64(1))}, false},
		"rollback":         {snapshot{Time: 5, SequenceNumber: 4}, false},
		"replaced table":   {snapshot{Time: 30, SequenceNumber: 6}, false},
		"expired parent":   {snapshot{Time: 30, SequenceNumber: 7, Parent: new(int64(9))}, true},
		"cleared parent":   {snapshot{Time: 30, SequenceNumber: 7}, true},
		"format version 1": {snapshot{Time: 30}, true},
	} {
		c.next.ID = 2
		var history table
		history.Snapshots = []snapshot{{ID: 1, Time: 10, SequenceNumber: 5}, c.next}
		history.byID = map[int64]*snapshot{1: &history.Snapshots[0], 2: &c.next}
		history.SnapshotLog = []logEntry{{Snapshot: 1, Time: 10}, {Snapshot: 2, Time: 30}}
		if gap := history.currentAt(20) == nil; gap != c.gap {
			t.Errorf("%s: gap = %t, want %t", name, gap, c.gap)
		}
		if first, last := *history.currentAt(10), *history.currentAt(40); first != 1 || last != 2 {
			t.Errorf("%s: got the snapshots %d and %d, want 1 and 2", name, first, last)
		}
	}
}

func TestTimeTravel(t *testing.T) {
	f := newTable(t, "mode=replace")
	f.write(items + "; 1 old")
	old := f.load().current()
	f.write(items + "; 2 new")
	options := []string{fmt.Sprint("snapshot=", old.ID), optionAsOf + "=" + time.UnixMilli(old.Time).Format(time.RFC3339Nano)}
	for _, option := range options {
		f.want("1 old", option)
	}
	f.expireHistory()
	for _, option := range options {
		_, err := f.splits(option)
		f.refused(err, "has expired")
	}
}

func TestFollow(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	f, position := newTable(t), ""
	poll := func(options ...string) ([]connector.Split, string, error) {
		return new(tables).Resume(t.Context(), f.endpoint(options...), position)
	}
	want := func(rows string, options ...string) {
		t.Helper()
		splits, next, err := poll(options...)
		if got := f.rowsOf(splits); err != nil || got != rows {
			t.Fatalf("got %q and the error %v, want %q", got, err, rows)
		}
		position = next
	}
	stops := func(reason string) {
		t.Helper()
		_, _, err := poll()
		f.refused(err, reason)
	}
	f.write("id:int; 0")
	want("0")
	want("")
	for id := 1; id <= compactCount; id++ {
		f.write(fmt.Sprint("id:int;", id))
	}
	want("1; 2; 3; 4; 5; 6; 7; 8")
	upserts := f.writer("mode=upsert", "key=id", "operation=op")
	upserts.write("op:string id:int; update 1")
	stops("operation overwrite")
	want("1", "ignore_deletes=true")
	upserts.write("op:string id:int; delete 2")
	stops("operation delete")
	want("", "ignore_deletes=true")
	f.write("id:int; 9")
	f.expireHistory()
	want("9")
	f.write("id:int; 10")
	want("10")
	f.rollBack()
	stops("rolled back")
	f.expireHistory()
	stops("has expired")
	f.check(os.RemoveAll(f.load().Location))
	f.write("id:int; 0")
	stops("another table")
}

func TestBounds(t *testing.T) {
	f := newTable(t, "partition_by=month(at)")
	long := strings.Repeat("é", 20)
	f.write("at:date d:decimal(30,1) s:string x:double; 2024-02-10 -12.8 " + long + " NaN; 2024-02-11 3 - 0")
	f.commit(f.file(iceberg.EntryContentData, 0, int32(649), "at:date; 2024-02-12"))
	var got []string
	for _, s := range must(f.splits()) {
		for _, b := range s.File.Bounds {
			got = append(got, fmt.Sprint(*b.Min, " ", *b.Max, " ", b.NoNulls))
		}
	}
	want := "2024-02-10 2024-02-11 true; -12.8 3.0 true; " + long[:32] + " " + long[:30] + "ê false; -0 0 true; 2024-02-01 2024-02-29 false"
	if strings.Join(got, "; ") != want {
		t.Errorf("bounds = %q, want %q", got, want)
	}
}

func TestUnknownFeatures(t *testing.T) {
	for want, change := range map[string]object{
		"format version 4": {"format-version": 4},
		"format version 1": {"format-version": 1},
		"encryption":       {"properties": object{"encryption.key-id": "k"}},
		"moved or copied":  {"location": "/elsewhere"},
		"transform zorder": {"partition-specs": []object{{"spec-id": 0, "fields": []object{{"source-id": 1, "field-id": 1000, "name": "z", "transform": "zorder"}}}}},
		"type variant":     {"schemas": []schema{{Type: "struct", Fields: []field{{ID: 1, Name: "v", Type: dataType{kind: "variant"}}}}}},
	} {
		f := newTable(t)
		f.write(items)
		f.edit(func(_ *table, m object) {
			for name, value := range change {
				m[name] = value
			}
		})
		f.refused(f.publish(f.publication(items)), want)
	}
	f := newTable(t)
	f.refused(f.writer("partition_by=a,b").publish(f.publication("a:decimal(3,1) b:decimal(4,1)")), "two different decimal types")
	f.write(items)
	f.commit(must(f.load().upload(t.Context(), newFile{format: iceberg.OrcFile, rows: 1})).Build())
	_, err := f.splits()
	f.refused(err, "file format ORC")
}

func FuzzMetadata(f *testing.F) {
	f.Add(`{"format-version":1,"partition-spec":[{"source-id":1,"name":"p","transform":"bucket[2]"}],"current-snapshot-id":1,"snapshots":[{"snapshot-id":1,"parent-snapshot-id":1}],
		"schema":{"type":"struct","fields":[{"id":1,"name":"a","type":"decimal(9, 2)"},{"id":2,"name":"b","type":{"type":"list","element":"fixed[3]"}}]}}`)
	f.Fuzz(func(_ *testing.T, text string) {
		if t, err := parseTable([]byte(text)); err == nil {
			t.describe(t.fields())
			(&retention{table: t}).expired()
		}
	})
}
