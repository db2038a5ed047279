package metastore_test

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

var digests = []string{"a", "b", "c", "d"}

// store applies functions as commands of a Barn with one replica.
type store struct {
	*barn.Barn
	t       *testing.T
	handler func(*barn.Tx, barn.Meta) error
	now     time.Time
}

func newStore(t *testing.T) *store {
	s, reg := &store{t: t, now: time.Unix(1e9, 0)}, &barn.Registry{}
	artifacts.Register(reg)
	reg.Handle("test", 1, func(tx *barn.Tx, m barn.Meta, _ []byte) ([]byte, error) { return nil, s.handler(tx, m) })
	addr, transport := raft.NewInmemTransport("")
	var err error
	if s.Barn, err = barn.Open(t.Context(), barn.Config{
		ID: "n1", Dir: t.TempDir(), Registry: reg, Transport: barn.Transport{Custom: transport},
		Logger: slog.New(slog.DiscardHandler), SegmentSize: 1 << 20, DiskReserve: 1, TimeScale: 1,
		Fatal: func(err error) { t.Errorf("barn: %v", err) },
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := s.Bootstrap([]barn.Member{{ID: "n1", Addr: string(addr), Voter: true}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.WaitLeadership(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, digest := range digests {
		s.register(digest)
	}
	return s
}

func (s *store) register(digest string) {
	if err := s.propose(artifacts.CmdRegister, fmt.Sprintf(`{"digest":%q,"size":1,"herd":"h"}`, digest)); err != nil {
		s.t.Fatal(err)
	}
}

func (s *store) propose(kind, payload string) error {
	s.now = s.now.Add(time.Hour)
	_, err := s.Propose(s.t.Context(), barn.Command{Kind: kind, Version: 1, Payload: []byte(payload), Principal: "key:1", Time: s.now})
	return err
}

func (s *store) apply(handler func(*barn.Tx, barn.Meta) error) error {
	s.handler = handler
	return s.propose("test", "{}")
}

func write(name metastore.Name, digest string, appends bool) func(*barn.Tx, barn.Meta) error {
	w := metastore.Write{Table: name.Table, Appends: appends, Schema: table.Schema{Fields: []plan.Field{{Name: "a", Type: "string"}}}}
	return func(tx *barn.Tx, m barn.Meta) error {
		return w.Commit(tx, m, &model.Spec{Herd: name.Herd}, []model.Part{{Digest: digest, Rows: 1, Bytes: 1}})
	}
}

// machine compares a table with a model that keeps a full copy of each version.
type machine struct {
	*store
	name     metastore.Name
	versions []copied // numbered from 1
	expired  int
	readers  map[string]int // the version that each unfinished run reads
	newest   map[string]int // the latest version when each of them began, which it reads too
}

type copied struct {
	files []string
	time  time.Time
}

func (m *machine) must(t *rapid.T, handler func(*barn.Tx, barn.Meta) error) {
	if err := m.apply(handler); err != nil {
		t.Fatal(err)
	}
}

// unlessRead applies a change that must fail exactly if a run is reading the table, and reports whether it succeeded.
func (m *machine) unlessRead(t *rapid.T, handler func(*barn.Tx, barn.Meta) error) bool {
	err := m.apply(handler)
	if isRead := len(m.readers) > 0; isRead && errs.KindOf(err) != errs.Conflict || !isRead && err != nil {
		t.Fatalf("error = %v with the readers %v", err, m.readers)
	}
	return err == nil
}

func (m *machine) drawVersion(t *rapid.T) int {
	if len(m.versions) == 0 {
		t.Skip("no table") // Rapid then draws another action; the test goes on.
	}
	return rapid.IntRange(m.expired+1, len(m.versions)).Draw(t, "version")
}

func (m *machine) Write(t *rapid.T) {
	files, appends := []string{rapid.SampledFrom(digests).Draw(t, "file")}, rapid.Bool().Draw(t, "appends")
	m.must(t, write(m.name, files[0], appends))
	if appends && len(m.versions) > 0 {
		files = slices.Concat(m.versions[len(m.versions)-1].files, files)
	}
	m.versions = append(m.versions, copied{files, m.now})
}

func (m *machine) Restore(t *rapid.T) {
	number := m.drawVersion(t)
	m.must(t, func(tx *barn.Tx, meta barn.Meta) error {
		_, err := metastore.Restore(tx, meta, m.name, number)
		return err
	})
	m.versions = append(m.versions, copied{slices.Clone(m.versions[number-1].files), m.now})
}

func (m *machine) StartOrFinishReader(t *rapid.T) {
	number := m.drawVersion(t)
	if len(m.readers) > 0 && rapid.IntRange(0, 3).Draw(t, "starts") > 0 {
		run := rapid.SampledFrom(slices.Sorted(maps.Keys(m.readers))).Draw(t, "run")
		m.must(t, func(tx *barn.Tx, _ barn.Meta) error { tx.Delete(model.LivePrefix + run); return nil })
		delete(m.readers, run)
		delete(m.newest, run)
		return
	}
	run := fmt.Sprint("run", m.now.Unix())
	m.must(t, func(tx *barn.Tx, _ barn.Meta) error {
		tx.Put(model.LivePrefix+run, []byte("{}"))
		return metastore.Pin(tx, &model.Spec{ID: run, Herd: m.name.Herd, TableReads: []model.TableRead{{Table: m.name.Table, Version: number}, {Table: m.name.Table}}})
	})
	m.readers[run], m.newest[run] = number, len(m.versions)
}

func (m *machine) Expire(t *rapid.T) {
	cutoff := m.now.Add(-time.Duration(rapid.IntRange(-1, 8).Draw(t, "hours")) * time.Hour)
	m.must(t, func(tx *barn.Tx, _ barn.Meta) error { return metastore.Expire(tx, m.name, cutoff) })
	for m.expired+1 < len(m.versions) && m.versions[m.expired+1].time.Before(cutoff) && !slices.Contains(slices.Collect(maps.Values(m.readers)), m.expired+1) {
		m.expired++
	}
}

func (m *machine) ReplaceFile(t *rapid.T) {
	m.drawVersion(t)
	pair := rapid.SliceOfNDistinct(rapid.SampledFrom(digests), 2, 2, rapid.ID).Draw(t, "files")
	with := metastore.File{Digest: pair[1], Rows: 1, Bytes: 1}
	if !m.unlessRead(t, func(tx *barn.Tx, _ barn.Meta) error { return metastore.ReplaceFile(tx, m.name, "", pair[0], with) }) {
		return
	}
	for i, v := range m.versions {
		m.versions[i].files = strings.Fields(strings.ReplaceAll(strings.Join(v.files, " "), pair[0], pair[1]))
	}
}

// Compact merges files of any version, because the table may change while they are being merged.
func (m *machine) Compact(t *rapid.T) {
	old := m.versions[m.drawVersion(t)-1].files
	first := rapid.IntRange(0, len(old)-1).Draw(t, "first")
	old = old[first:rapid.IntRange(first+1, len(old)).Draw(t, "end")]
	c := metastore.Compaction{Name: m.name, With: metastore.File{Digest: rapid.SampledFrom(digests).Draw(t, "merged"), Rows: 1, Bytes: 1}}
	for _, digest := range old {
		c.Old = append(c.Old, metastore.File{Digest: digest, Rows: 1, Bytes: 1})
	}
	var isApplied bool
	m.must(t, func(tx *barn.Tx, meta barn.Meta) (err error) {
		isApplied, err = c.Apply(tx, meta)
		return err
	})
	m.register(c.With.Digest)
	latest := &m.versions[len(m.versions)-1]
	before, after, hasFiles := strings.Cut(strings.Join(latest.files, " "), strings.Join(old, " "))
	if want := hasFiles && !slices.Contains(slices.Collect(maps.Values(m.newest)), len(m.versions)); isApplied != want {
		t.Fatalf("applied = %t with the files %v and the readers %v", isApplied, latest.files, m.newest)
	}
	if isApplied {
		latest.files = strings.Fields(before + c.With.Digest + after)
	}
}

func (m *machine) Drop(t *rapid.T) {
	if m.drawVersion(t) > 3 && m.unlessRead(t, func(tx *barn.Tx, _ barn.Meta) error { return metastore.Drop(tx, m.name) }) {
		m.versions, m.expired = nil, 0
	}
}

func (m *machine) Check(t *rapid.T) {
	v, err := m.View(m.t.Context(), barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := metastore.Find(v, m.name)
	if err != nil || got.Latest != len(m.versions) || got.Latest > 0 && (got.Oldest != m.expired+1 || got.Size.Files != len(m.versions[got.Latest-1].files)) {
		t.Fatalf("table = %+v, %v; want the versions %v after the first %d", got, err, m.versions, m.expired)
	}
	var needed []string
	for number := m.expired + 1; number <= len(m.versions); number++ {
		content, err := metastore.ContentOf(v, m.name, number)
		want := m.versions[number-1].files
		if err != nil || len(content.Schema.Fields) != 1 || !slices.EqualFunc(content.Files, want, func(f metastore.File, digest string) bool { return f.Digest == digest }) {
			t.Fatalf("version %d = %+v, %v; want the files %v", number, content, err, want)
		}
		needed = append(needed, want...)
	}
	for _, digest := range digests {
		if isHeld := m.name.HasFile(v, digest); isHeld != slices.Contains(needed, digest) {
			t.Fatalf("file %s is referenced: %t; the versions need %v", digest, isHeld, needed)
		}
	}
}

func TestAgainstModel(t *testing.T) {
	s, tables := newStore(t), 0
	rapid.Check(t, func(t *rapid.T) {
		tables++
		m := &machine{store: s, name: metastore.Name{Herd: "h", Table: fmt.Sprint("t", tables)}, readers: map[string]int{}, newest: map[string]int{}}
		t.Repeat(map[string]func(*rapid.T){
			"write": m.Write, "restore": m.Restore, "start or finish a reader": m.StartOrFinishReader, "expire": m.Expire,
			"replace a file": m.ReplaceFile, "compact": m.Compact, "drop": m.Drop, "": m.Check,
		})
	})
}

func TestFileLimit(t *testing.T) {
	s, name := newStore(t), metastore.Name{Herd: "h", Table: "t"}
	var warnings []string
	err := s.apply(func(tx *barn.Tx, m barn.Meta) (err error) {
		for i := 0; i < metastore.MaxFiles && err == nil; i++ {
			err = write(name, "a", true)(tx, m)
		}
		warnings, _ = (&metastore.Write{Table: name.Table, Appends: true}).Check(tx, name.Herd)
		return err
	})
	if err != nil || len(warnings) != 1 {
		t.Fatalf("appends up to the limit: %v, with the warnings %q", err, warnings)
	}
	if err := s.apply(write(name, "a", true)); !strings.Contains(errs.HintOf(err), "--out table://t") {
		t.Errorf("error = %v, want a hint about merging the files", err)
	}
	if err := s.apply(write(name, "a", false)); err != nil {
		t.Errorf("a replacement failed: %v", err)
	}
}
