package barn

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func contentOf(t testing.TB, s *state) []byte {
	var buf bytes.Buffer
	noError(t, writeSnapshot(&buf, s))
	return buf.Bytes()
}

// migratedTables returns a file that was written without checksums and then gained them, and its content at each index.
func migratedTables(t *testing.T, memory int) (file []byte, contents map[uint64][]byte) {
	dir := t.TempDir()
	f := openTestFSM(t, testRegistry(), dir, memory)
	contents = map[uint64][]byte{}
	for _, version := range []uint16{4, 5, 5} {
		raise, err := newRaiseCommand(version)
		noError(t, err)
		f.apply(raise)
		for i := range 30 {
			f.apply(cmd("put", fmt.Sprintf("key%d=%0*d", i*int(version), i*i*5, i)))
		}
		contents[f.applied] = contentOf(t, f.published.Load())
		noError(t, f.tryFlush())
		if (f.tables.format == fullyChecksummed) != (version == 5) {
			t.Fatalf("state version %d has format %v", version, f.tables.format)
		}
	}
	size := 0
	noError(t, f.tables.db.View(func(tx *bbolt.Tx) error {
		size = int(tx.Size())
		return nil
	}))
	noError(t, f.tables.close())
	file, err := os.ReadFile(filepath.Join(dir, tablesFile))
	noError(t, err)
	return file[:size], contents
}

// damage flips a bit, mostly in the headers of a page, or overwrites a page.
func damage(r *rand.Rand, file []byte) []byte {
	file = bytes.Clone(file)
	randomPage := func() []byte { return file[r.IntN(len(file)/os.Getpagesize())*os.Getpagesize():][:os.Getpagesize()] }
	switch page := randomPage(); r.IntN(8) {
	case 0:
		clear(page)
	case 1:
		copy(page, randomPage())
	case 2, 3, 4:
		page[r.IntN(len(page))] ^= 1 << r.IntN(8)
	default:
		page[r.IntN(16<<r.IntN(5))] ^= 1 << r.IntN(8)
	}
	return file
}

// Damaged tables are either rejected, or can be written and still hold a state that once was true.
func TestDamagedTablesAreNeverServed(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	first, count := testenv.Uint(t, "RUNINK_SEED", 0), testenv.Uint(t, "RUNINK_SEEDS", 50)
	for _, memory := range []int{memoryLimit, 1} {
		file, contents := migratedTables(t, memory)
		dir, rejected := t.TempDir(), 0
		path := filepath.Join(dir, tablesFile)
		for seed := first; seed < first+count; seed++ {
			noError(t, os.RemoveAll(path))
			noError(t, os.WriteFile(path, damage(rand.New(rand.NewPCG(seed, uint64(memory))), file), 0o600))
			tables, err := openTables(dir, &Disk{})
			if errors.Is(err, errs.Corrupt) {
				rejected++
				continue
			}
			noError(t, err)
			noError(t, tables.close())
			f := openTestFSM(t, testRegistry(), dir, memory)
			if s := f.published.Load(); !bytes.Equal(contentOf(t, s), contents[s.index]) {
				t.Errorf("seed %d: the state at index %d is wrong", seed, s.index)
			}
			noError(t, f.tables.replace(f.published.Load()))
			noError(t, f.tables.close())
		}
		t.Logf("%d of %d files were rejected", rejected, count)
		if rejected == 0 || rejected == int(count) {
			t.Error("the test needs both harmful and harmless damage")
		}
	}
}

func TestDamagedTablesAreRebuilt(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 1, testScale)
	b := c.leader(nil).barn()
	noError(t, b.RaiseStateVersion(t.Context(), StateVersion))
	mustPropose(t, b, cmd("put", "uid=2001"))
	for _, source := range []string{"log", "snapshot"} {
		if source == "snapshot" {
			noError(t, b.raft.Snapshot().Error())
		}
		mustPropose(t, b, cmd("put", "last="+source))
		stopAndChangeUID(t, b)
		c.nodes[0].start()
		b = c.leader(nil).barn()
		if uid, last := get(t, b, "uid", Linearizable), get(t, b, "last", Linearizable); uid != "2001" || last != source {
			t.Errorf("rebuilt from the %s: uid = %s, last = %s", source, uid, last)
		}
	}
}

// Values change on both sides of the migration's position, and the replica restarts after every step.
func TestChecksumsAreAddedInSteps(t *testing.T) {
	for _, memory := range []int{memoryLimit, 1} {
		dir := t.TempDir()
		f := openTestFSM(t, testRegistry(), dir, memory)
		for i := range 20 {
			f.apply(cmd("put", fmt.Sprintf("key%d=%0900d", i, i)))
		}
		raise, err := newRaiseCommand(StateVersion)
		noError(t, err)
		f.apply(raise)
		steps := 0
		for ; f.tables.format != fullyChecksummed; steps++ {
			f.tables.migrationStep = 4 << 10
			f.tables.hasSpace = func() bool { return steps%3 > 0 }
			f.apply(cmd("put", fmt.Sprint("key0=", steps)), cmd("put", fmt.Sprint("key9=", steps)))
			want, before := contentOf(t, f.published.Load()), f.tables.format.plainFrom
			noError(t, errors.Join(f.tryFlush(), f.tables.close()))
			f = openTestFSM(t, testRegistry(), dir, memory)
			if !bytes.Equal(contentOf(t, f.published.Load()), want) {
				t.Fatalf("step %d has changed the state", steps)
			}
			if moved := f.tables.format.plainFrom != before; moved != (steps%3 > 0) {
				t.Fatalf("step %d: progress = %t", steps, moved)
			}
		}
		noError(t, f.tables.close())
		if steps < 5 {
			t.Errorf("the migration took only %d steps", steps)
		}
	}
}

func TestDamagedTablesWithoutAQuorum(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 2, 1)
	n := c.leader(nil)
	noError(t, n.barn().RaiseStateVersion(t.Context(), StateVersion))
	mustPropose(t, n.barn(), cmd("put", "uid=2001"))
	c.isolate(n, true, true)
	stopAndChangeUID(t, n.barn())
	n.start()
	if uid := get(t, n.barn(), "uid", Stale); uid != "2001" {
		t.Errorf("uid = %s", uid)
	}

	path := stopAndChangeUID(t, n.barn())
	config := testConfig(t, n.id, t.TempDir()) // without the log
	noError(t, os.Rename(path, filepath.Join(config.Dir, tablesFile)))
	if b := open(t, config); b.Rebuilding() == "" || b.Stats().Keys > 0 {
		t.Errorf("the replica serves %d keys", b.Stats().Keys)
	}
	kept, err := filepath.Glob(filepath.Join(config.Dir, damagedDir, "*", tablesFile))
	noError(t, err)
	if file, err := os.ReadFile(strings.Join(kept, "")); !bytes.Contains(file, []byte("2003")) {
		t.Errorf("tables that cannot be rebuilt were discarded: %v", err)
	}
}

func stopAndChangeUID(t *testing.T, b *Barn) (path string) {
	noError(t, b.Close())
	path = filepath.Join(b.dir, tablesFile)
	file, err := os.ReadFile(path)
	noError(t, err)
	noError(t, os.WriteFile(path, bytes.ReplaceAll(file, []byte("2001"), []byte("2003")), 0o600))
	return path
}
