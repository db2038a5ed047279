package sqlendpoint

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fileOf returns the file for DIGEST or DIGEST/MASKS.
func fileOf(t *testing.T, name string) wantedFile {
	digest, masks, _ := strings.Cut(name, "/")
	return wantedFile{fileKey{digest, masks}, filepath.Join(t.TempDir(), "file")}
}

func TestCacheDropsOldAndUnusedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := openCache(t.TempDir(), 3)
		check(t, err)
		table := tableKey{"dev", "t"}
		add := func(names ...string) {
			for _, name := range names {
				f := fileOf(t, name)
				check(t, os.WriteFile(f.path, []byte{0}, 0o600))
				check(t, c.add(table, f))
				time.Sleep(time.Second)
			}
		}
		expect := func(names ...string) {
			t.Helper()
			entries, err := os.ReadDir(c.dir)
			if err != nil || len(entries) != len(names) {
				t.Errorf("the cache has %v (%v), want %v", entries, err, names)
			}
			for _, name := range names {
				if c.link(table, []wantedFile{fileOf(t, name)}) != nil {
					t.Errorf("the cache lacks %s", name)
				}
				time.Sleep(time.Second)
			}
		}
		add("a", "a/masked", "b")
		if missing := c.link(table, []wantedFile{fileOf(t, "b/masked")}); missing == nil {
			t.Error("a stored file has been taken for its masked copy")
		}
		check(t, c.retain(table, []string{"c", "b"}))
		expect("b")

		add("c", "d", "e")
		expect("c", "d", "e", "b")
		check(t, c.trim())
		expect("d", "e", "b")

		time.Sleep(unusedRetention)
		check(t, c.trim())
		expect()
		check(t, c.close())
	})
}

func TestOnlyAbandonedCachesAreRemoved(t *testing.T) {
	parent := t.TempDir()
	other := filepath.Join(parent, "endpoint-notes")
	check(t, os.Mkdir(other, 0o700))
	open := func() *cache {
		c, err := openCache(parent, 1)
		check(t, err)
		return c
	}
	live, crashed := open(), open()
	check(t, crashed.lock.Close())
	check(t, open().close())
	for dir, want := range map[string]bool{live.dir: true, other: true, crashed.dir: false} {
		if _, err := os.Stat(dir); (err == nil) != want {
			t.Errorf("%s: %v; want it to exist: %t", dir, err, want)
		}
	}
	check(t, live.close())
}
