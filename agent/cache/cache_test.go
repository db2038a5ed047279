package cache

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testenv"
)

type tarEntry struct {
	name string
	kind byte
	mode int64
	body string
}

func archive(t *testing.T, entries ...tarEntry) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		if err := w.WriteHeader(&tar.Header{Name: e.name, Typeflag: e.kind, Mode: e.mode, Size: int64(len(e.body)), Linkname: "x"}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, e.body); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func digestOf(b []byte) string {
	h := sha256.Sum256(b)
	return "sha256:" + hex.EncodeToString(h[:])
}

func newCache(t *testing.T, engine string) *Cache {
	t.Helper()
	c, err := New(t.TempDir(), engine, func() map[string]bool { return nil }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	c.available = func(string) (int64, error) { return math.MaxInt64, nil } // The test host may have less free space than a node's reserve.
	return c
}

func fetchFrom(data []byte, calls *int) FetchFunc {
	return func(_ context.Context, _ string, offset int64, w io.Writer) error {
		*calls++
		_, err := w.Write(data[offset:])
		return err
	}
}

func TestCacheFetchesOnceAndResumes(t *testing.T) {
	c := newCache(t, "")
	data := bytes.Repeat([]byte("row\n"), 10_000)
	broken := errors.New("line went down")
	fetchPart := func(_ context.Context, _ string, _ int64, w io.Writer) error {
		if _, err := w.Write(data[:12_345]); err != nil {
			return err
		}
		return broken
	}
	if _, err := c.Open(t.Context(), digestOf(data), fetchPart); !errors.Is(err, broken) {
		t.Fatalf("interrupted download returned %v, want %v", err, broken)
	}
	var offset int64
	fetchRest := func(_ context.Context, _ string, at int64, w io.Writer) error {
		offset = at
		_, err := w.Write(data[at:])
		return err
	}
	for range 2 {
		f, err := c.Open(t.Context(), digestOf(data), fetchRest)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(f)
		f.Close()
		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("read %d bytes, err = %v; want the complete blob", len(got), err)
		}
	}
	if offset != 12_345 {
		t.Errorf("resume offset = %d, want 12345", offset)
	}
}

// A power cut may leave arbitrary bytes in a partial download. That must not fail the attempt.
func TestCacheRestartsCorruptPartialDownload(t *testing.T) {
	data := []byte("rows and rows")
	for name, partial := range map[string]string{"other bytes": "\x00\x00\x00", "too many": "rows and rows\x00\x00"} {
		t.Run(name, func(t *testing.T) {
			c := newCache(t, "")
			hex, err := DigestHex(digestOf(data))
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(c.dir, "blobs", hex+".part"), []byte(partial), 0o600); err != nil {
				t.Fatal(err)
			}
			f, err := c.Open(t.Context(), digestOf(data), func(_ context.Context, _ string, offset int64, w io.Writer) error {
				if offset > int64(len(data)) {
					return errs.E(errs.Invalid, "read blob", "offset %d of %d bytes", offset, len(data))
				}
				_, err := w.Write(data[offset:])
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, data) {
				t.Fatalf("blob = %q, %v; want %q", got, err, data)
			}
		})
	}
}

func TestCacheRejectsDigestMismatch(t *testing.T) {
	c := newCache(t, "")
	n := 0
	_, err := c.Open(t.Context(), digestOf([]byte("right")), func(ctx context.Context, digest string, offset int64, w io.Writer) error {
		if IsAfterMismatch(ctx) != (n > 0) {
			t.Errorf("after %d downloads, IsAfterMismatch = %t", n, IsAfterMismatch(ctx))
		}
		return fetchFrom([]byte("wrong"), &n)(ctx, digest, offset, w)
	})
	if !errors.Is(err, errs.Corrupt) {
		t.Fatalf("err = %v, want Corrupt", err)
	}
	f, err := c.Open(t.Context(), digestOf([]byte("right")), fetchFrom([]byte("right"), &n))
	if err != nil {
		t.Fatalf("a corrupt download poisoned the cache: %v", err)
	}
	f.Close()
}

// planJSON returns the plan.json of a pipeline with one edge, which is either remote or within a single slice.
func planJSON(t *testing.T, remote bool) string {
	t.Helper()
	p := &plan.Plan{
		Version: plan.Version, Name: "p", Schemas: map[string]plan.Schema{"T": {Name: "T"}},
		Blocks: []plan.Block{
			{Name: "in", Kind: plan.KindSource, URI: "file://in.csv", Format: "csv", Out: "T"},
			{Name: "out", Kind: plan.KindSink, URI: "file://out.csv", Format: "csv", In: []string{"T"}},
		},
		Edges:   []plan.Edge{{From: "in", To: "out", Schema: "T", Remote: remote}},
		Slices:  []plan.Slice{{Name: "in", Blocks: []string{"in", "out"}}},
		Regions: []plan.Region{{Slices: []string{"in"}}},
	}
	if remote {
		p.Slices = []plan.Slice{{Name: "in", Blocks: []string{"in"}}, {Name: "out", Blocks: []string{"out"}}}
		p.Regions[0].Slices = []string{"in", "out"}
	}
	b, err := json.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestBundleBinarySelection(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	engine := filepath.Join(t.TempDir(), "engine")
	for name, text := range map[string]string{engine: "stock", nodecfg.NetEngine(engine): "stock with network"} {
		if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	own := tarEntry{"bin/linux-amd64/main.zst", tar.TypeReg, 0o444, zstdCompress(t, "own")}
	for _, tt := range []struct {
		name              string
		remote            bool
		format            string
		program           []tarEntry
		local, remoteEdge string // expected binary for a slice with only local edges, and for a slice with a remote edge
	}{
		{"own", false, "parquet", []tarEntry{own}, "own", "own"},
		{"own, with remote edges", true, "csv", []tarEntry{own}, "own", "own"},
		{"stock", false, "csv", nil, "stock", "stock"},
		{"stock, with remote edges", true, "csv", nil, "stock", "stock with network"},
		{"stock, with Parquet", false, "parquet", nil, "stock with network", "stock with network"},
		{"stock, with Parquet and remote edges", true, "parquet", nil, "stock with network", "stock with network"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, n := newCache(t, engine), 0
			text := strings.ReplaceAll(planJSON(t, tt.remote), `"csv"`, strconv.Quote(tt.format))
			data := archive(t, append([]tarEntry{{"plan.json", tar.TypeReg, 0o644, text}}, tt.program...)...)
			for range 2 {
				dir, err := c.Bundle(t.Context(), digestOf(data), fetchFrom(data, &n))
				if err != nil {
					t.Fatal(err)
				}
				for remote, want := range map[bool]string{false: tt.local, true: tt.remoteEdge} {
					name, err := SliceBinary(dir, remote)
					if err != nil {
						t.Fatal(err)
					}
					file := filepath.Join(dir, strings.TrimPrefix(name, "/bundle/"))
					b, err := os.ReadFile(file)
					if err != nil || string(b) != want {
						t.Fatalf("%s is %q, %v; want %q", name, b, err, want)
					}
					if fi, err := os.Stat(file); err != nil || fi.Mode().Perm() != 0o555 {
						t.Fatalf("binary mode = %v, %v; want 0555", fi.Mode(), err)
					}
				}
				f, err := os.Open(filepath.Join(dir, plan.PartsFile))
				if err != nil {
					t.Fatal(err)
				}
				p, err := plan.ReadPart(f, "in")
				f.Close()
				if err != nil || p == nil || p.Blocks[0].Name != "in" {
					t.Fatalf("plan part for slice \"in\": %+v, %v", p, err)
				}
			}
			if n != 1 {
				t.Errorf("fetched %d times, want 1", n)
			}
		})
	}
}

func TestUnusableBundle(t *testing.T) {
	engine := filepath.Join(t.TempDir(), "engine")
	if err := os.WriteFile(engine, []byte("stock"), 0o755); err != nil {
		t.Fatal(err)
	}
	file := func(text string) []tarEntry { return []tarEntry{{"plan.json", tar.TypeReg, 0o644, text}} }
	for _, tt := range []struct {
		name, engine string
		entries      []tarEntry
		kind         error
		want         string
	}{
		{"no plan", engine, []tarEntry{{"sbom.json", tar.TypeReg, 0o644, "{}"}}, errs.Corrupt, "plan.json"},
		{"a plan that is not JSON", engine, file("{"), errs.Corrupt, "plan.json"},
		{"an invalid plan", engine, file("{}"), errs.Corrupt, "plan version 0"},
		{"no engine", engine + "x", file(planJSON(t, false)), errs.Unavailable, "built-in engine"},
		{"no engine with network", engine, file(planJSON(t, true)), errs.Unavailable, "engine-net"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, n := newCache(t, tt.engine), 0
			data := archive(t, tt.entries...)
			_, err := c.Bundle(t.Context(), digestOf(data), fetchFrom(data, &n))
			if !errors.Is(err, tt.kind) || !strings.Contains(err.Error(), tt.want) || errs.HintOf(err) == "" {
				t.Errorf("Bundle: err = %v (hint %q), want %q and a hint", err, errs.HintOf(err), tt.want)
			}
			if entries, err := os.ReadDir(filepath.Join(c.dir, "bundles")); err != nil || len(entries) > 0 {
				t.Errorf("bundles directory = %v, %v; want it empty", entries, err)
			}
		})
	}
}

func zstdCompress(t testing.TB, s string) string {
	t.Helper()
	enc, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	return string(enc.EncodeAll([]byte(s), nil))
}

// A small input that decompresses to more than the limit is rejected.
func TestDecompressionLimit(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	bomb := zstdCompress(t, strings.Repeat("x", 1<<20))
	if _, err := decompress(root, "main", strings.NewReader(bomb), 1<<20-1); !errors.Is(err, errs.Invalid) {
		t.Errorf("one byte over the limit: err = %v, want Invalid", err)
	}
	if n, err := decompress(root, "fits", strings.NewReader(bomb), 1<<20); err != nil || n != 1<<20 {
		t.Errorf("at the limit: decompress = %d, %v; want 1 MiB", n, err)
	}
}

func TestBundleRejectsUnsafeEntries(t *testing.T) {
	for _, tt := range []struct {
		name string
		e    tarEntry
	}{
		{"parent", tarEntry{"../out", tar.TypeReg, 0o644, "x"}},
		{"absolute", tarEntry{"/etc/passwd", tar.TypeReg, 0o644, "x"}},
		{"symlink", tarEntry{"bin", tar.TypeSymlink, 0o777, ""}},
		{"device", tarEntry{"null", tar.TypeChar, 0o666, ""}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, n := newCache(t, ""), 0
			data := archive(t, tt.e)
			if _, err := c.Bundle(t.Context(), digestOf(data), fetchFrom(data, &n)); !errors.Is(err, errs.Invalid) {
				t.Fatalf("err = %v, want Invalid", err)
			}
			entries, err := os.ReadDir(filepath.Join(c.dir, "bundles"))
			if err != nil || len(entries) > 0 {
				t.Fatalf("bundles directory = %v, %v; want it empty", entries, err)
			}
		})
	}
}

// absoluteSeed is the path that seeds with absolute names point to. Nothing may ever be created there.
const absoluteSeed = "/tmp/runink-untar-absolute"

// untarSeeds returns the fuzzer's seed archives: some valid archives, and one archive for each way to escape the
// target directory. sibling is the name of a file next to the target.
func untarSeeds(t testing.TB, sibling string) map[string][]byte {
	t.Helper()
	entry := func(h tar.Header, body string) []byte {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		h.Size = max(h.Size, int64(len(body)))
		h.Mode = 0o644
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, body); err != nil {
			t.Fatal(err)
		}
		if h.Size == int64(len(body)) {
			if err := w.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		return b.Bytes()
	}
	file := func(name string) []byte { return entry(tar.Header{Name: name, Typeflag: tar.TypeReg}, "other") }
	dir := func(name string) []byte { return entry(tar.Header{Name: name, Typeflag: tar.TypeDir}, "") }
	link := func(kind byte, name, to string) []byte {
		return entry(tar.Header{Name: name, Typeflag: kind, Linkname: to}, "")
	}
	long := strings.Repeat("a", 150) + "/" + strings.Repeat("b", 150) // longer than a tar header can hold
	end := make([]byte, 1024)
	seeds := map[string][]byte{
		"not a tar":                  []byte("not a tar"),
		"empty":                      {},
		"a file":                     bytes.Join([][]byte{file("plan.json"), end}, nil),
		"a directory":                bytes.Join([][]byte{dir("bin/"), end}, nil),
		"nested":                     bytes.Join([][]byte{dir("bin/"), dir("bin/linux-amd64/"), file("bin/linux-amd64/main"), file("a/b/c"), end}, nil),
		"a program":                  bytes.Join([][]byte{entry(tar.Header{Name: "bin/main.zst", Typeflag: tar.TypeReg}, zstdCompress(t, "program")), end}, nil),
		"a program cut short":        bytes.Join([][]byte{entry(tar.Header{Name: "bin/main.zst", Typeflag: tar.TypeReg}, zstdCompress(t, "program")[:12]), end}, nil),
		"no end":                     file("plan.json"),
		"one name twice":             bytes.Join([][]byte{file("a"), file("a"), end}, nil),
		"a file, then a directory":   bytes.Join([][]byte{file("a"), file("a/b"), end}, nil),
		"parent":                     bytes.Join([][]byte{file("../" + sibling), end}, nil),
		"parent, new":                bytes.Join([][]byte{file("../new"), end}, nil),
		"parent's directory":         bytes.Join([][]byte{dir("../new/"), end}, nil),
		"parent, on the way":         bytes.Join([][]byte{dir("a/"), file("a/../../" + sibling), end}, nil),
		"parent, of a program":       bytes.Join([][]byte{file("bin/../../" + sibling + ".zst"), end}, nil),
		"absolute":                   bytes.Join([][]byte{file(absoluteSeed), end}, nil),
		"the target itself":          bytes.Join([][]byte{dir("./"), file("."), end}, nil),
		"long name":                  bytes.Join([][]byte{file(long), end}, nil),
		"long name, parent":          bytes.Join([][]byte{file(long + "/../../../" + sibling), end}, nil),
		"huge":                       entry(tar.Header{Name: "a", Typeflag: tar.TypeReg, Size: 1 << 40}, "x"),
		"more than a bundle may be":  entry(tar.Header{Name: "a", Typeflag: tar.TypeReg, Size: maxBundle + 1}, "x"),
		"as much as a bundle may be": entry(tar.Header{Name: "a", Typeflag: tar.TypeReg, Size: maxBundle}, "x"),
		"two that are, together":     bytes.Join([][]byte{file("a"), entry(tar.Header{Name: "b", Typeflag: tar.TypeReg, Size: maxBundle}, "x")}, nil),
	}
	for kind, name := range map[byte]string{tar.TypeSymlink: "symlink", tar.TypeLink: "hard link"} {
		seeds[name+" to a file beside"] = bytes.Join([][]byte{link(kind, "a", "../"+sibling), file("a"), end}, nil)
		seeds[name+" to the parent"] = bytes.Join([][]byte{link(kind, "a", ".."), file("a/" + sibling), file("a/new"), end}, nil)
		seeds[name+" to the root"] = bytes.Join([][]byte{link(kind, "a", "/"), file("a" + absoluteSeed), end}, nil)
	}
	return seeds
}

// Check that the valid seeds really are valid. The fuzzer learns little from an archive that is rejected at its
// first byte.
func TestUntarSeeds(t *testing.T) {
	good := map[string][]string{
		"empty": nil, "long name": nil, "a file": {"plan.json"}, "no end": {"plan.json"}, "a directory": {"bin"}, "a program": {"bin/main"},
		"nested": {"bin/linux-amd64/main", "a/b/c"},
	}
	for name, b := range untarSeeds(t, "beside") {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			err := untar(bytes.NewReader(b), dir, writeBundleEntry)
			want, ok := good[name]
			if ok != (err == nil) {
				t.Fatalf("untar: err = %v, want success = %t", err, ok)
			}
			for _, file := range want {
				if _, err := os.Stat(filepath.Join(dir, file)); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func FuzzUntar(f *testing.F) {
	seeds := untarSeeds(f, "beside")
	for _, name := range slices.Sorted(maps.Keys(seeds)) { // sorted, because a failing seed is identified by its index
		f.Add(seeds[name])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		// Nest the target, so that a write a few levels above it still lands in the monitored tree.
		root := t.TempDir()
		dir := filepath.Join(root, "up", "up", "in")
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(filepath.Dir(dir), "beside"), []byte("as it was"), 0o600); err != nil {
			t.Fatal(err)
		}
		before := snapshotOutside(t, root, dir)
		_ = untar(bytes.NewReader(b), dir, writeBundleEntry) // the error is irrelevant; only where untar writes matters
		if after := snapshotOutside(t, root, dir); !maps.Equal(before, after) {
			t.Fatalf("files outside the target changed from\n%v\nto\n%v", before, after)
		}
		if _, err := os.Lstat(absoluteSeed); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("%s was created (%v)", absoluteSeed, errors.Join(err, os.Remove(absoluteSeed)))
		}
		// The target must contain no links, and no writable files.
		if err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
			if err != nil {
				return err
			}
			fi, err := e.Info()
			if err != nil {
				return err
			}
			st, ok := fi.Sys().(*syscall.Stat_t)
			if !fi.IsDir() && (!ok || !fi.Mode().IsRegular() || st.Nlink != 1 || fi.Mode()&0o222 != 0) {
				t.Errorf("%s has mode %v and %d links, want a read-only regular file with one link", path, fi.Mode(), st.Nlink)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	})
}

// snapshotOutside returns the names, modes, times, link counts and contents of everything under root except the
// contents of dir.
func snapshotOutside(t *testing.T, root, dir string) map[string]string {
	t.Helper()
	seen := map[string]string{}
	visit := func(path string, fi os.FileInfo) error {
		description := fi.Mode().String()
		if path != dir { // the target's own mtime and link count may change
			st, ok := fi.Sys().(*syscall.Stat_t)
			if !ok {
				return errors.New("no inode of " + path)
			}
			description += fmt.Sprintf(" %v %d links, inode %d", fi.ModTime(), st.Nlink, st.Ino)
		}
		if fi.Mode().IsRegular() {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			description += " " + digestOf(b)
		}
		seen[path] = description
		return nil
	}
	if err := filepath.WalkDir(root, func(path string, e os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		fi, err := e.Info()
		if err == nil {
			err = visit(path, fi)
		}
		if err == nil && path == dir {
			err = filepath.SkipDir
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return seen
}

// A coordinator or worker gets the node's current full engine, even from a bundle that an earlier release unpacked.
func TestTaskBinary(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	engine := filepath.Join(t.TempDir(), "engine")
	if err := os.WriteFile(engine, []byte("stock"), 0o755); err != nil {
		t.Fatal(err)
	}
	c, n := newCache(t, engine), 0
	data := archive(t, tarEntry{"plan.json", tar.TypeReg, 0o644, planJSON(t, false)})
	dir, err := c.Bundle(t.Context(), digestOf(data), fetchFrom(data, &n))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"full engine", "full engine", "upgraded full engine"} {
		if err := os.WriteFile(nodecfg.NetEngine(engine), []byte(want), 0o755); err != nil {
			t.Fatal(err)
		}
		name, err := c.TaskBinary(dir)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(filepath.Join(dir, strings.TrimPrefix(name, "/bundle/"))); err != nil || string(got) != want {
			t.Errorf("%s is %q, %v; want %q", name, got, err, want)
		}
	}
}

// Bundles share one copy of the engine, which outlives the bundle that it was made for.
func TestCachedBundleGetsTheUpgradedEngine(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	c := bundleCache(t)
	data, _ := makeBundle(t, "scheduled")
	for _, want := range []string{"engine 1", "engine 1", "engine 2", "a larger engine"} {
		restarted, err := New(c.dir, c.engine, c.inUse, c.log)
		if err := errors.Join(err, os.WriteFile(c.engine, []byte(want), 0o755)); err != nil {
			t.Fatal(err)
		}
		dir, err := restarted.Bundle(t.Context(), digestOf(data), fetchFrom(data, new(int)))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(filepath.Join(dir, mainFile)); err != nil || string(got) != want {
			t.Errorf("the bundle's engine is %q, %v; want %q", got, err, want)
		}
	}
}

func TestBundlesShareTheEngine(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	c := bundleCache(t)
	unpack := func(label string) (engine os.FileInfo, content string) {
		t.Helper()
		data, _ := makeBundle(t, label)
		dir, err := c.Bundle(t.Context(), digestOf(data), fetchFrom(data, new(int)))
		if err != nil {
			t.Fatal(err)
		}
		engine, statErr := os.Stat(filepath.Join(dir, mainFile))
		text, err := os.ReadFile(filepath.Join(dir, mainFile))
		if err = errors.Join(statErr, err); err != nil {
			t.Fatal(err)
		}
		return engine, string(text)
	}
	first, want := unpack("first")
	if second, _ := unpack("second"); !os.SameFile(first, second) {
		t.Error("the second bundle has its own copy of the engine")
	}
	c.EvictUnused()
	if _, got := unpack("after eviction"); got != want {
		t.Errorf("after eviction, the engine is %q, want %q", got, want)
	}
	if err := os.WriteFile(c.engine, []byte("upgraded engine"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, got := unpack("after an upgrade"); got != "upgraded engine" {
		t.Errorf("after an upgrade, the engine is %q", got)
	}
}

func TestBundlesShareEqualConnectors(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	c := bundleCache(t)
	unpack := func(label, connector string) os.FileInfo {
		t.Helper()
		data := archive(t, tarEntry{name: "plan.json", body: planJSON(t, false)}, tarEntry{name: "label", body: label},
			tarEntry{name: connectorDir + "/s3.zst", body: zstdCompress(t, connector)})
		dir, err := c.Bundle(t.Context(), digestOf(data), fetchFrom(data, new(int)))
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, "bin", "runink-connect-s3")
		info, statErr := os.Stat(path)
		if text, err := os.ReadFile(path); errors.Join(statErr, err) != nil || string(text) != connector {
			t.Fatalf("%s has the connector %q, want %q: %v", label, text, connector, errors.Join(statErr, err))
		}
		return info
	}
	if !os.SameFile(unpack("first", "one"), unpack("second", "one")) {
		t.Error("the second bundle has its own copy of the connector")
	}
	unpack("another connector", "two")
	c.EvictUnused()
	unpack("after eviction", "two")
}
