package rowstore

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

func newStore(cfg Config) *Store {
	cfg.Operation, cfg.OnWithhold, cfg.OnMissing = "op", func() {}, func() {}
	cfg.NewIndex = func() *state.Table { return state.New(nil, 0, false) }
	return New(state.New(nil, 0, true), cfg)
}

func encode(kind wire.ChangeKind, partition, old, key, row string) []byte {
	return (&wire.Change{Kind: kind, Partition: []byte(partition), Old: []byte(old), Key: []byte(key), Row: []byte(row)}).Append(nil)
}

func drain(t *testing.T, s *Store) string {
	t.Helper()
	var all []byte
	for s.Busy() {
		lines, err := s.Next()
		if err != nil || len(lines) > 2*connector.PieceSize {
			t.Fatalf("Next() = %d bytes, %v", len(lines), err)
		}
		all = append(all, lines...)
	}
	return string(all)
}

func TestLines(t *testing.T) {
	s := newStore(Config{Identity: []string{"shop_id"}})
	s.Release()
	for _, c := range []struct {
		kind                wire.ChangeKind
		old, key, row, want string
	}{
		{wire.Put, "", "a", `{"ShopID":1,"v":1}`, `{"ShopID":1,"v":1,"op":"insert"}`},
		{wire.Patch, "a", "a", `{"v":2}`, `{"ShopID":1,"v":2,"op":"update"}`},
		{wire.Patch, "a", "a", `{"ShopID":2}`, `{"ShopID":1,"v":2,"op":"delete"} {"ShopID":2,"v":2,"op":"insert"}`},
		{wire.Patch, "a", "b", `{}`, `{"ShopID":2,"v":2,"op":"delete"} {"ShopID":2,"v":2,"op":"insert"}`},
		{wire.Patch, "a", "a", `{"v":3}`, ""},
		{wire.Delete, "", "a", "", ""},
		{wire.Add, "", "", "{\n}", `{ "op":"insert"}`},
		{wire.Replace, "{\n}", "", `{"v":1}`, `{"v":1,"op":"update"}`},
		{wire.Truncate, "", "", "", `{"ShopID":2,"v":2,"op":"delete"} {"v":1,"op":"delete"}`},
		{wire.Put, "", "c", "text", "text"},
	} {
		s.Begin("", encode(c.kind, "", c.old, c.key, c.row))
		if got := strings.Join(strings.Fields(drain(t, s)), " "); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestManyEqualRows(t *testing.T) {
	const rows = 50_000
	s := newStore(Config{Changelog: true})
	s.Begin("", bytes.Repeat(encode(wire.Add, "", "", "", `{"v":1}`), rows))
	withheld := drain(t, s)
	s.Release()
	inserts := strings.Count(drain(t, s), "insert")
	s.Begin("", encode(wire.Truncate, "", "", "", ""))
	if deletes := strings.Count(drain(t, s), "delete"); withheld != "" || inserts != rows || deletes != rows || s.Table.Len() != 0 {
		t.Errorf("got %d early bytes, %d inserts, %d deletes and %d remaining keys", len(withheld), inserts, deletes, s.Table.Len())
	}
}

// restored appends a section to segment, and returns a store that has read all sections.
func restored(t *testing.T, old *Store, segment *bytes.Buffer) *Store {
	w, s := bufio.NewWriter(segment), newStore(old.cfg)
	err := errors.Join(state.WriteSection(w, state.Head{}, old.Table, false), w.Flush())
	err = errors.Join(err, state.ReadSegment(bytes.NewReader(segment.Bytes()), func(*state.Head) (func(*state.Record) error, error) {
		return func(r *state.Record) error {
			s.Restore(r)
			return nil
		}, nil
	}), s.Table.MarkRestored())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestChangelogEqualsTheTable(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 2)), newStore(Config{Changelog: true})
	table, emitted := map[[2]string]string{}, map[string]int{}
	var segment bytes.Buffer
	for step := range 3000 {
		part, key := fmt.Sprint(random.IntN(2)), fmt.Sprint(random.IntN(8))
		switch n := random.IntN(50); {
		case n < 28:
			row := fmt.Sprintf(`{"v":%q`, strings.Repeat("x", 100*random.IntN(4)))
			table[[2]string{part, key}] = row
			s.Begin("", encode(wire.Put, part, "", key, row+"}"))
		case n < 38:
			delete(table, [2]string{part, key})
			s.Begin("", encode(wire.Delete, part, "", key, ""))
		case n < 41:
			maps.DeleteFunc(table, func(k [2]string, _ string) bool { return k[0] == part })
			s.Begin("", encode(wire.Truncate, part, "", "", ""))
		case n < 44:
			s.Begin("", encode(wire.Withhold, "", "", "", ""))
		case n < 49:
			s.Release()
		default:
			s = restored(t, s, &segment)
		}
		for line := range strings.Lines(drain(t, s)) {
			row, op, _ := strings.Cut(line, `,"op":"`)
			emitted[row] += map[byte]int{'i': 1, 'd': -1}[op[0]]
			if emitted[row] < 0 || s.Withholding() {
				t.Fatalf("step %d: unexpected line %s", step, line)
			}
		}
		want := map[string]int{}
		for _, row := range table {
			want[row]++
		}
		maps.DeleteFunc(emitted, func(_ string, n int) bool { return n == 0 })
		if !s.Withholding() && !maps.Equal(emitted, want) {
			t.Fatalf("step %d: emitted %v, want %v", step, emitted, want)
		}
	}
}

func TestDropUpdates(t *testing.T) {
	const kept = `{"v":"update","op":"insert"}` + "\n"
	if got := DropUpdates([]byte(`{"op": "update"}`+"\n"+kept), "op"); string(got) != kept {
		t.Errorf("got %s", got)
	}
}

func FuzzChanges(f *testing.F) {
	for _, row := range []string{`{"id":1}`, `{"id":`, `{"id`, `{"id":"\`, `{"id":[{`, ""} {
		f.Add(append(encode(wire.Put, "", "", "k", row), encode(wire.Patch, "", "k", "k", row)...))
	}
	child := `{"` + wire.LinkReference + `":"p","` + wire.LinkOnDelete + `":{"c":null},"id":1}`
	for _, patch := range []string{"", `{"id":2}`} {
		f.Add(append(encode(wire.Put, "", "", "k", child), encode(wire.Cascade, "", "", `"p"`, patch)...))
	}
	f.Fuzz(func(_ *testing.T, changes []byte) {
		s := newStore(Config{Identity: []string{"id"}})
		s.Release()
		s.Begin("", changes)
		for err := error(nil); s.Busy() && err == nil; {
			_, err = s.Next()
		}
	})
}
