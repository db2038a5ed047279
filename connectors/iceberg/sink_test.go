package iceberg

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/testenv"
)

const (
	items   = "id:long name:string"
	changes = "op:string " + items
)

func TestModes(t *testing.T) {
	f := newTable(t)
	f.write(items+"; 1 a; 1 b", items+"; - c; 2 d")
	f.want("- c; 1 a; 1 b; 2 d")
	f.writer("mode=upsert", "key=id").write("name:string id:int; x 1; y -; z 1")
	f.want("- y; 1 z; 2 d")
	f.writer("mode=replace").write("id:long; 5")
	f.want("5 -")
	f.writer("mode=replace").write(items)
	f.want("")
}

// The budget is so small that keys and rows need several chunks. Updates move rows between partitions.
func TestRandomChanges(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for version := 2; version <= 3; version++ {
		f := newTable(t, "mode=upsert", "key=id", "operation=op", "partition_by=truncate(1, name)", fmt.Sprint("format_version=", version), "retain=1ms")
		random, want := rand.New(rand.NewPCG(uint64(version), 0)), map[string]string{}
		for n := 1; n <= 26; n++ {
			f.client.budget = []int{700, 1 << 20, 1 << 20, 1 << 20}[n%4]
			checkpoints := []string{changes, changes}
			for i := range 40 {
				id := strings.Replace(fmt.Sprint(random.IntN(150)-1), "-1", "-", 1)
				line := ""
				switch {
				case n == 24 && i == 25:
					line = "truncate - -"
					clear(want)
				case random.IntN(4) == 0:
					line = "delete " + id + " -"
					delete(want, id)
				default:
					want[id] = fmt.Sprintf("%s %c%d.%d", id, 'a'+random.IntN(2), n, i)
					line = "update " + want[id]
				}
				checkpoints[i/20] += ";" + line
			}
			f.check(f.publish(f.numbered(n, checkpoints...)))
			f.want(strings.Join(slices.Sorted(maps.Values(want)), "; "))
		}
	}
}

// Deletes must have the partition of the rows that they delete, even if its column has been dropped.
func TestUpsertAfterPartitionEvolution(t *testing.T) {
	f := newTable(t, "partition_by=shop-1")
	f.write(items + " shop-1:int; 1 a 7; 2 b 7; 3 c 8")
	f.edit(func(t *table, m object) {
		m["partition-specs"], m["default-spec-id"] = []any{t.Specs[0], object{"spec-id": 1, "fields": []any{}}}, 1
		m["schemas"], m["current-schema-id"] = append(t.Schemas, schema{Type: "struct", ID: 1, Fields: t.fields()[:2]}), 1
	})
	f.writer("mode=upsert", "key=id").write(items + "; 1 x; 3 y")
	f.want("1 x; 2 b; 3 y")
	f.check(f.load().eachFileOf(t.Context(), f.load().current(), func(file *liveFile) error {
		if file.SpecID() == 0 && (file.Partition()[1000] != int32(7) || file.deletes[0].Partition()[1000] != int32(7)) {
			t.Errorf("the file has the partition %v and its deletes %v, want 7", file.Partition(), file.deletes[0].Partition())
		}
		return nil
	}))
}

func TestEvolution(t *testing.T) {
	f := newTable(t, "mode=upsert", "key=id", "partition_by=truncate(10, id),x,price")
	f.write("id:int x:float price:decimal(5,2); -1 0.5 -1.5; -2 0.5 -1.5; 30 1 1")
	const wide = "id:long x:double price:decimal(20,2) note:string; -1 0.1 3 a; 5000000000 2 4 b; 30 1 1 c"
	f.refused(f.publish(f.publication(wide)), "the table has no column note")
	f.writer("mode=upsert", "key=id", "evolve=true").write("id:int; 7", wide)
	f.want("-1 0.1 3.00 a; -2 0.5 -1.50 -; 30 1 1.00 c; 5000000000 2 4.00 b; 7 - - -")
}

func TestBadRows(t *testing.T) {
	f := newTable(t)
	f.write("id:int price:decimal(4,2) at:timestamp")
	f.edit(func(t *table, m object) {
		t.fields()[0].Required = true
		m["schemas"] = t.Schemas
	})
	for text, want := range map[string]string{
		"id:long; 1; 2147483648":             "row 2: column id has a value that does not fit the type int",
		"id:long; -":                         "column id is required",
		"id:boolean; true":                   "column id has type boolean",
		"price:int; 1":                       "the rows have no column id",
		"id:int price:int; 1 100":            "does not fit the type decimal(4,2)",
		"id:int price:decimal(4,3); 1 1.005": "does not fit",
		"id:int price:double; 1 NaN":         "does not fit",

		"id:int at:timestamp_ns; 1 2020-01-01T00:00:00.000000001": "does not fit",
	} {
		f.refused(f.publish(f.publication(text)), want)
	}
	w := f.writer("mode=upsert", "key=id", "operation=op")
	f.refused(w.publish(f.publication("op:string id:int; merge 1")), "unknown operation")
	f.refused(w.publish(f.publication("op:string price:int; delete 1")), "the rows have no column id")
	f.want("")
	f.sink.Columns = []connector.Column{{Name: "id", Type: "time"}}
	f.refused(f.connector.Check(t.Context(), f.sink), "column id has type timestamptz")
}

func TestMissingColumns(t *testing.T) {
	f := newTable(t)
	f.write(items + "; 1 a")
	check := func(columns, options string) error {
		w := f.writer(strings.Fields(options)...)
		for name := range strings.FieldsSeq(columns) {
			w.sink.Columns = append(w.sink.Columns, connector.Column{Name: name, Type: "string"})
		}
		return w.connector.Check(t.Context(), w.sink)
	}
	for columns, option := range map[string]string{"id": "", "id op": "operation=op", "id city": "evolve=true"} {
		f.check(check(columns, "mode=upsert key=id "+option))
		f.check(check(columns+" name", "mode=upsert key=id "+option))
	}
	f.check(check("id", "mode=append"))
	f.refused(check("id", "added_columns=more"), "no column more")
	f.refused(check("id Name", "evolve=true"), "only in case")
}

func TestNamesThatDifferInCase(t *testing.T) {
	f := newTable(t, "evolve=true")
	f.write(items + "; 1 a")
	f.refused(f.publish(f.publication("id:long Name:string; 1 b")), "only in case")
	f.refused(f.publish(f.publication(items+" ID:long; 1 b 1")), "only in case")
	f.want("1 a")
	point := func(member string) []field {
		return []field{{Name: "point", Type: dataType{kind: "struct", fields: []field{{Name: member}}}}}
	}
	f.refused(checkCase(point("x"), point("X"), ""), "point.X differs only in case")
}

func TestExactlyOnce(t *testing.T) { testExactlyOnce(newTable(t)) }

func testExactlyOnce(f *fixture) {
	batch, first := f.publication(items+"; 1 batch"), f.numbered(1, items+"; 2 stream")
	f.check(f.publish(batch))
	f.atNextCommit(func(commit func() error) error { return errors.Join(commit(), errors.New("the response was lost")) })
	f.check(f.publish(first))
	f.write(items + "; 3 other")
	f.expireHistory()
	f.check(f.publish(batch))
	f.check(f.publish(first))
	second := f.numbered(2, items+"; 4 zombie")
	f.beforeNextCommit(func() { f.check(f.writer().publish(second)) })
	f.check(f.publish(second))
	f.want("1 batch; 2 stream; 3 other; 4 zombie")
	f.refused(f.publish(first), "already has publication 2")
	f.refused(f.publish(f.numbered(4, items)), "lost rows")
}

func TestRollbackStopsStream(t *testing.T) {
	f := newTable(t)
	f.refused(f.publish(f.numbered(2, items)), "lost rows")
	f.check(f.publish(f.numbered(1, items+"; 1 a")))
	f.check(f.publish(f.numbered(2, items+"; 2 b")))
	f.rollBack()
	f.write(items + "; 9 other")
	f.refused(f.publish(f.numbered(3, items)), "rolled back")
}

func TestConflicts(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	testConflicts(newTable(t))
	testConflicts(newTable(t, "format_version=3"))
}

func testConflicts(f *fixture) {
	f.write(items + "; 1 a; 2 a; 3 a")
	ours, theirs := f.writer("mode=upsert", "key=id"), f.writer("mode=upsert", "key=id", "compact=false")
	ours.beforeNextCommit(func() { theirs.write(items + "; 2 theirs; 4 theirs") })
	ours.write(items + "; 1 ours; 4 ours")
	f.want("1 ours; 2 theirs; 3 a; 4 ours")

	// A compaction must not bring back a row that is deleted meanwhile.
	for id := 5; id <= 9; id++ {
		theirs.write(fmt.Sprint(items, ";", id, " b"))
	}
	const rest = "; 5 b; 6 b; 7 b; 8 b; 9 b"
	ours.beforeNextCommit(func() { theirs.write(items + "; 1 late") })
	f.check(ours.client.compact(f.Context()))
	f.want("1 late; 2 theirs; 3 a; 4 ours" + rest)

	// An upsert must find a row that a compaction moves meanwhile.
	theirs.beforeNextCommit(func() { f.check(ours.client.compact(f.Context())) })
	theirs.write(items + "; 3 moved")
	f.want("1 late; 2 theirs; 3 moved; 4 ours" + rest)
	if n := len(must(f.splits())); n != 2 {
		f.Errorf("the table has %d files, want 2", n)
	}
}

func TestConcurrentWriters(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	testConcurrentWriters(newTable(t))
}

func testConcurrentWriters(f *fixture) {
	var want []string
	var writers sync.WaitGroup
	for i := range 3 {
		for k := range 4 {
			want = append(want, fmt.Sprint(i, k))
		}
		w := f.writer()
		writers.Go(func() {
			for k := range 4 {
				if err := w.publish(w.publication(fmt.Sprint(items, ";", i, k))); err != nil {
					f.Error(err)
				}
			}
		})
	}
	writers.Wait()
	f.want(strings.Join(want, "; "))
}

func TestSlowWriterCannotReuseDeletedVersion(t *testing.T) {
	f := newTable(t)
	f.write(items)
	f.edit(func(_ *table, m object) {
		m["properties"] = object{propertyDeleteVersions: "true", "write.metadata.previous-versions-max": "1"}
	})
	f.beforeNextCommit(func() {
		for range 3 {
			f.writer().write(items)
		}
	})
	f.write(items + "; 1 slow")
	f.want("1 slow")
}

func TestKilled(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Run("killed", func(t *testing.T) {
		f := newTable(t)
		var want []string
		connectortest.Killed(t, f.sink, 15, func(i int) connector.Publication {
			want = append(want, fmt.Sprintf("1 %06d", i))
			return f.numbered(i+1, items+";"+want[i])
		}, func(_ int, done bool) {
			if done {
				f.want(strings.Join(want, "; "))
			}
		})
	})
}

func TestLongStreamLeavesFewFiles(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	f := newTable(t, "retain=1ms", "format_version=3")
	ids := map[int64]int64{}
	for n := 1; n <= 60; n++ {
		f.check(f.publish(f.numbered(n, fmt.Sprint(items, ";", n, " a"))))
		if n == 2 {
			f.edit(func(t *table, m object) {
				t.Refs["early"] = reference{Snapshot: t.current().ID, Type: "tag"}
				m["refs"] = t.Refs
			})
		}
		if n%5 == 0 {
			f.checkRowIDs(ids, n)
		}
	}
	f.want("1 a; 2 a", "ref=early")
	last := f.load()
	live, stored, avro := must(f.splits()), must(os.ReadDir(last.Location+"/data")), must(filepath.Glob(last.Location+"/metadata/*.avro"))
	if len(live) > 12 || len(stored) > 30 || len(avro) > 50 || len(last.Snapshots) > 12 {
		t.Errorf("%d live files, %d stored files, %d manifests and %d snapshots remain", len(live), len(stored), len(avro), len(last.Snapshots))
	}
	for _, s := range last.Snapshots {
		f.rowsOf(must(f.splits(fmt.Sprint("snapshot=", s.ID))))
	}
}

// checkRowIDs checks that the table has the given number of rows, and that they have kept their row IDs.
func (f *fixture) checkRowIDs(known map[int64]int64, rows int) {
	t := f.load()
	f.check(t.eachFileOf(f.Context(), t.current(), func(file *liveFile) error {
		return t.scan(f.Context(), file, []field{t.fields()[0], {ID: rowIDID, Type: dataType{kind: "long"}}}, allExcept(nil), func(position int64, row parquet.Row) error {
			setIfNull(&row[1], *file.FirstRowID()+position)
			if old, ok := known[row[0].Int64()]; ok && old != row[1].Int64() {
				return fmt.Errorf("the ID of row %v changed from %d to %v", row[0], old, row[1])
			}
			known[row[0].Int64()] = row[1].Int64()
			rows--
			return nil
		})
	}))
	if rows != 0 {
		f.Fatalf("%d rows are missing", rows)
	}
}

func TestUpsertsKeepRowIDs(t *testing.T) {
	for _, c := range []struct{ columns, option, property string }{
		{items, "compact=true", "comment=none"},
		{"id:long", "compact=true", "comment=none"},
		{"id:long", "reset_missing=true", "comment=none"},
		{items, "compact=true", "write.update.mode=copy-on-write"},
	} {
		f := newTable(t, "format_version=3")
		f.write(items + "; 1 a; 2 a; 3 a")
		f.set(c.property)
		rowIDs := func() map[int64]int64 {
			ids, last := map[int64]int64{}, f.load()
			f.check(last.eachFileOf(t.Context(), last.current(), func(file *liveFile) error {
				deleted := must(must(last.newDeleteReader([]*liveFile{file})).deletedRows(t.Context(), file))
				return last.scan(t.Context(), file, []field{last.fields()[0], rowIDField}, allExcept(deleted), func(position int64, row parquet.Row) error {
					setIfNull(&row[1], *file.FirstRowID()+position)
					ids[row[0].Int64()] = row[1].Int64()
					return nil
				})
			}))
			return ids
		}
		w := f.writer("mode=upsert", "key=id", "operation=op", c.option)
		for range 2 {
			before := rowIDs()
			w.write("op:string " + c.columns + strings.ReplaceAll("; update 2 b; delete 3 b; insert 3 b; insert 4 b", " b", strings.Repeat(" b", strings.Count(c.columns, " "))))
			after := rowIDs()
			if distinct := slices.Compact(slices.Sorted(maps.Values(after))); after[1] != 0 || after[2] != 1 || after[3] == before[3] || len(distinct) != 4 {
				t.Errorf("%v: the row IDs changed from %v to %v", c, before, after)
			}
		}
	}
}
