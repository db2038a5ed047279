package iceberg

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/google/go-cmp/cmp"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/testenv"
)

// follower applies a changeReader's pieces, like the engine's row store.
type follower struct {
	*fixture
	rows     map[string]int // by JSON
	position string
	changes  int // that were not part of a copy of the whole table
}

// poll resumes in a new connector, and reads up to the end.
func (f *follower) poll(wanted ...string) {
	stream := f.start(wanted)
	defer stream.Close()
	for {
		head, text := stream.Next()
		for data := []byte(text); len(data) > 0; {
			var c wire.Change
			data = must(c.Decode(data))
			switch row := string(c.Row); c.Kind {
			case wire.Add:
				f.rows[row]++
			case wire.Remove:
				if f.rows[row]--; f.rows[row] < 0 {
					f.Fatalf("%s is removed, but was never added", row)
				}
			case wire.Truncate:
				clear(f.rows)
			}
			if !head.Unordered {
				f.changes++
			}
		}
		if f.position = head.Position; head.AtEnd {
			return
		}
	}
}

func (f *follower) start(wanted []string) *connectortest.Stream {
	e := f.endpoint("operation=op")
	e.Follow = true
	return connectortest.Follow(f.T, &tables{}, e, wire.Stream{
		From: map[string]string{changesSplit: f.position}, Tables: []wire.Table{{Endpoint: must(json.Marshal(e)), Wanted: wanted}},
	})
}

func (f *follower) items() (rows []string) {
	for text, count := range f.rows {
		row := struct {
			ID   int
			Name string
		}{Name: "-"}
		f.check(json.Unmarshal([]byte(text), &row))
		rows = append(rows, slices.Repeat([]string{fmt.Sprint(row.ID, " ", row.Name)}, count)...)
	}
	slices.Sort(rows)
	return rows
}

func TestRandomHistories(t *testing.T) {
	for seed := range testenv.Uint(t, "RUNINK_ICEBERG_SEEDS", 3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testRandomHistory(t, rand.New(rand.NewPCG(seed, 2))) })
	}
}

func testRandomHistory(t *testing.T, random *rand.Rand) {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	f := newTable(t, pick("format_version=2", "format_version=3"), pick("partition_by=name", "compact=true"))
	f.write("id:int name:string")
	reader := &follower{fixture: f, rows: map[string]int{}}
	var rows, followed []string // the model, now and at the last poll
	history := map[int64][]string{}
	remove := func(id int) {
		rows = slices.DeleteFunc(rows, func(row string) bool { return strings.HasPrefix(row, fmt.Sprint(id, " ")) })
	}
	for step, sincePoll := 0, 0; step < 25; step++ {
		rows = slices.Clone(rows)
		ids, text := random.Perm(8)[:1+random.IntN(4)], ""
		switch event := pick("append", "append", "upsert", "upsert", "upsert", "equality", "replace", "compact", "copy", "evolve", "expire", "roll back"); event {
		case "append", "replace":
			if event == "replace" {
				rows = nil
			}
			for _, id := range ids {
				row := fmt.Sprint(id, " ", pick("a", "b", "-"))
				text, rows = text+";"+row, append(rows, row)
			}
			f.writer("mode=" + event).write("id:int name:string" + text)
		case "upsert":
			for _, id := range ids {
				op, row := pick("update", "update", "delete"), fmt.Sprint(id, " ", pick("a", "b", "-"))
				if remove(id); op == "update" {
					rows = append(rows, row)
				}
				text += ";" + op + " " + row
			}
			f.writer("mode=upsert", "key=id", "operation=op").write("op:string id:int name:string" + text)
		case "equality":
			f.deleteByEquality(ids[0])
			remove(ids[0])
		case "compact":
			var files []*liveFile
			last := f.load()
			f.check(last.eachFileOf(t.Context(), last.current(), func(file *liveFile) error {
				files = append(files, file)
				return nil
			}))
			f.check(f.client.rewrite(t.Context(), last, [][]*liveFile{files}))
		case "copy":
			f.set("write.update.mode=" + pick("copy-on-write", "merge-on-read"))
		case "evolve":
			f.writer("evolve=true").write(fmt.Sprint("id:long more", step, ":string"))
		case "expire":
			f.expireHistory()
		case "roll back":
			if parent := f.load().snapshot(f.load().current().Parent); parent != nil {
				if earlier, known := history[parent.ID]; known {
					f.rollBack()
					rows = earlier
				}
			}
		}
		slices.Sort(rows)
		history[f.load().current().ID] = rows
		if sincePoll++; random.IntN(3) == 0 {
			continue
		}
		reader.changes = 0
		reader.poll()
		if got := reader.items(); !slices.Equal(got, rows) {
			t.Fatalf("step %d: the follower has %q, want %q", step, got, rows)
		}
		if needed := distance(followed, rows); sincePoll == 1 && reader.changes > needed {
			t.Fatalf("step %d: %d changes were sent, but %d are enough", step, reader.changes, needed)
		}
		followed, sincePoll = rows, 0
	}
}

func distance(a, b []string) (n int) {
	counts := map[string]int{}
	for _, row := range a {
		counts[row]++
	}
	for _, row := range b {
		counts[row]--
	}
	for count := range maps.Values(counts) {
		n += max(count, -count)
	}
	return n
}

// deleteByEquality commits equality deletes for an ID in each partition, as Flink does.
func (f *fixture) deleteByEquality(id int) {
	f.check(f.client.change(f.Context(), func(t *table) (*update, error) {
		deletes := map[string]iceberg.DataFile{}
		f.check(t.eachFileOf(f.Context(), t.current(), func(file *liveFile) error {
			entry := must(t.upload(f.Context(), newFile{
				content: iceberg.EntryContentEqDeletes, format: iceberg.ParquetFile, spec: int(file.SpecID()), partition: file.Partition(),
				rows: 1, data: encode(fmt.Sprint("id:int;", id)).content.Bytes(),
			}))
			deletes[must(t.partitionKey(file))] = entry.EqualityFieldIDs([]int{1}).Build()
			return nil
		}))
		return newDraft(t, slices.Collect(maps.Values(deletes))).finish(f.Context())
	}))
}

func TestChangesThatAreRefused(t *testing.T) {
	f := newTable(t)
	f.write(items + "; 1 a")
	_, err := f.connector.Plan(f.endpoint("operation=op"))
	f.refused(err, "only a stream")
	e := f.endpoint("operation=name")
	e.Follow = true
	_, err = new(tables).Splits(t.Context(), e)
	f.refused(err, "already has a column name")

	reader := &follower{fixture: f, rows: map[string]int{}}
	reader.poll()
	f.edit(func(t *table, m object) {
		t.fields()[1].Name = "title"
		m["schemas"] = t.Schemas
	})
	f.refused(reader.start(nil).Failure(), "column name was renamed or dropped")
	reader.poll("id")
}

// One stream keeps a copy and a count up to date, across a restart during which its position expires.
//
//test:covers pipeline/engine/streaming pipeline/state/rowstore
func TestStreamOfChanges(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	connectortest.InstallConnector(t, "iceberg")
	from, copied, counts, dir, state := newTable(t, "mode=upsert", "key=id", "operation=op"), newTable(t), newTable(t), t.TempDir(), t.TempDir()
	from.write(changes + "; insert 1 a; insert 2 a; insert 3 b")
	dsl := fmt.Sprintf(`@checkpoint(every=20ms)
Scenario: copy

@source(%[1]q, name=items, follow=true, operation=op, on_error=fail)

@sink(%[2]q, name=copy, from=items, mode=upsert, key=id, operation=op, size=1, on_error=fail)

@source(%[1]q, name=again, follow=true, operation=op, on_error=fail)

@step("aggregate", name=counted, from=again, key=[name], n="count()", on_error=fail)

@sink(%[3]q, name=counts, from=counted, mode=upsert, key=name, size=1, on_error=fail)
`, from.sink.URI, copied.sink.URI, counts.sink.URI)
	run := connectortest.Start(t, dir, dsl, local.StreamOptions{State: state})
	await := func(f *fixture, rows string) {
		run.Until("publishing "+rows, func() bool {
			splits, err := f.splits()
			return err == nil && f.rowsOf(splits) == rows
		})
	}
	await(counts, "a 2; b 1")
	from.write(changes + "; update 1 c; delete 3 -")
	await(copied, "1 c; 2 a")
	await(counts, "a 1; c 1")
	run.Stop()
	from.write(changes + "; update 2 c")
	from.write(changes + "; insert 4 d")
	from.expireHistory()
	run = connectortest.Start(t, dir, dsl, local.StreamOptions{State: state})
	await(copied, "1 c; 2 c; 4 d")
	await(counts, "c 2; d 1")
	run.Stop()
}

// pyiceberg writes and overwrites rows of every type.
//
//test:covers pipeline/format/jsonl
func TestFollowWhatPyIcebergChanges(t *testing.T) {
	judge := startJudge(t)
	connectortest.InstallConnector(t, "iceberg")
	dir, state := t.TempDir(), t.TempDir()
	judge("change_rows", dir, 0)
	dsl := `Feature: Copy

@checkpoint(every=20ms)
Scenario: copy

@source("iceberg://n/t", name=rows, follow=true, operation=op, on_error=fail)

@sink("iceberg://copy", mode=upsert, key=id, operation=op, size=1, on_error=fail)`
	run := connectortest.Start(t, dir, dsl, local.StreamOptions{State: state})
	run.Await("rows", 40)
	judge("change_rows", dir, 1)
	run.Await("rows", 40+10+5)
	run.Stop()
	copyRows(t, dir, `"iceberg://n/t"`, `"file://want.parquet"`)
	copyRows(t, dir, `"iceberg://copy"`, `"file://got.parquet"`)
	got := judge("print_rows", dir+"/got.parquet")
	if diff := cmp.Diff(judge("print_rows", dir+"/want.parquet"), got); diff != "" || len(got) != 35 {
		t.Errorf("the copy has %d rows (-want +got):\n%s", len(got), diff)
	}
}
