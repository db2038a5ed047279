package metastore_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
)

// partitionMachine compares a partitioned table with a model that keeps a full copy of each version. Two partitions never
// have the same file, so day n uses only the digests 2n and 2n+1.
type partitionMachine struct {
	*machine
	contents []map[int]string // by version, from 1: the file of each day, or "" for no rows
	commits  map[int]uint64   // by day
}

const days = 2

func dayStart(day int) time.Time { return time.Date(2026, 3, 1+day, 0, 0, 0, 0, time.UTC) }

func dayName(day int) string { return dayStart(day).Format(time.DateOnly) }

func (m *partitionMachine) addVersion(content map[int]string) {
	m.contents, m.versions = append(m.contents, content), append(m.versions, copied{time: m.now})
}

func (m *partitionMachine) Overwrite(t *rapid.T) {
	day := rapid.IntRange(0, days-1).Draw(t, "day")
	file := rapid.SampledFrom([]string{digests[2*day], digests[2*day+1], ""}).Draw(t, "file")
	w := metastore.Write{
		Table: m.name.Table, Schema: table.Schema{Fields: []plan.Field{{Name: "at", Type: "time"}}},
		Layout:    &table.Layout{Partitioning: plan.Partitioning{By: plan.ByDay, Since: dayName(0)}, Column: "at"},
		Partition: &metastore.Partition{Name: dayName(day), From: dayStart(day), To: dayStart(day + 1)},
	}
	var parts []model.Part
	if file != "" {
		parts = []model.Part{{Digest: file, Rows: 1, Bytes: 1}}
	}
	m.must(t, func(tx *barn.Tx, meta barn.Meta) error {
		m.commits[day] = meta.Index
		return w.Commit(tx, meta, &model.Spec{Herd: m.name.Herd}, parts)
	})
	content := map[int]string{}
	if len(m.contents) > 0 {
		content = maps.Clone(m.contents[len(m.contents)-1])
	}
	content[day] = file
	m.addVersion(content)
}

func (m *partitionMachine) Restore(t *rapid.T) {
	number := m.drawVersion(t)
	m.must(t, func(tx *barn.Tx, meta barn.Meta) error {
		for day, file := range m.contents[len(m.contents)-1] {
			if file != m.contents[number-1][day] {
				m.commits[day] = meta.Index
			}
		}
		_, err := metastore.Restore(tx, meta, m.name, number)
		return err
	})
	m.addVersion(maps.Clone(m.contents[number-1]))
}

func (m *partitionMachine) ReplaceFile(t *rapid.T) {
	m.drawVersion(t)
	old := rapid.IntRange(0, 2*days-1).Draw(t, "file")
	day, with := old/2, metastore.File{Digest: digests[old^1], Rows: 1, Bytes: 1}
	if !m.unlessRead(t, func(tx *barn.Tx, _ barn.Meta) error {
		return metastore.ReplaceFile(tx, m.name, dayName(day), digests[old], with)
	}) {
		return
	}
	for _, content := range m.contents {
		if content[day] == digests[old] {
			content[day] = with.Digest
		}
	}
}

func (m *partitionMachine) Drop(t *rapid.T) {
	if m.machine.Drop(t); len(m.versions) == 0 {
		m.contents, m.commits = nil, map[int]uint64{}
	}
}

func (m *partitionMachine) Check(t *rapid.T) {
	v, err := m.View(m.t.Context(), barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	got, _, err1 := metastore.Find(v, m.name)
	got.Name = m.name
	history, err2 := got.History(v)
	if err1 != nil || err2 != nil || got.Latest != len(m.contents) || len(history) != got.Latest-m.expired {
		t.Fatalf("table = %+v, %v, %v; want the versions %v after the first %d", got, err1, err2, m.contents, m.expired)
	}
	var needed []string
	for _, e := range history {
		want := slices.DeleteFunc(slices.Sorted(maps.Values(m.contents[e.Number-1])), func(file string) bool { return file == "" })
		files, err := got.Files(v, e.Number, nil)
		if err != nil || e.Size.Files != len(want) || !slices.EqualFunc(files, want, func(f metastore.File, digest string) bool { return f.Digest == digest }) {
			t.Fatalf("version %d = %+v with %+v, %v; want the files %v", e.Number, e, files, err, want)
		}
		needed = append(needed, want...)
	}
	for _, digest := range digests {
		if isHeld := m.name.HasFile(v, digest); isHeld != slices.Contains(needed, digest) {
			t.Fatalf("file %s is referenced: %t; the versions need %v", digest, isHeld, needed)
		}
	}
	for day, commit := range m.commits {
		changes, err := got.ChangesSince(v, commit-1)
		if err != nil || !slices.ContainsFunc(changes, func(c metastore.Change) bool { return c.Partition == dayName(day) && c.Commit >= commit }) {
			t.Fatalf("changes since %d = %v, %v; want day %d among them", commit-1, changes, err, day)
		}
	}
}

func TestPartitionsAgainstModel(t *testing.T) {
	s, tables := newStore(t), 0
	rapid.Check(t, func(t *rapid.T) {
		tables++
		m := &partitionMachine{
			machine: &machine{store: s, name: metastore.Name{Herd: "h", Table: fmt.Sprint("t", tables)}, readers: map[string]int{}, newest: map[string]int{}}, commits: map[int]uint64{},
		}
		t.Repeat(map[string]func(*rapid.T){
			"overwrite": m.Overwrite, "restore": m.Restore, "start or finish a reader": m.StartOrFinishReader, "expire": m.Expire,
			"replace a file": m.ReplaceFile, "drop": m.Drop, "": m.Check,
		})
	})
}
