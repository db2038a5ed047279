package smb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestMain(m *testing.M) { connectortest.Main(m, &client{}) }

// shareDir is a directory on a real server's share.
type shareDir struct {
	*client
	server *servers.SMB
	name   string
}

func newShareDir(t *testing.T, server *servers.SMB, name string) *shareDir {
	t.Helper()
	if err := os.Mkdir(filepath.Join(server.Dir, name), 0o755); err != nil {
		t.Fatal(err)
	}
	f := &shareDir{client: &client{}, server: server, name: name}
	t.Cleanup(func() {
		if err := f.disconnect(); err != nil {
			t.Error(err)
		}
	})
	return f
}

func (f *shareDir) endpoint(path string, sink bool) connector.Endpoint {
	return connector.Endpoint{URI: "smb://" + f.server.Address + "/data/" + f.name + "/" + path, Sink: sink, Auth: f.server.User + ":" + f.server.Password}
}

func (f *shareDir) put(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		name = filepath.Join(f.server.Dir, f.name, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// files returns the contents of the directory's files, excluding the connector's state directory.
func (f *shareDir) files(t *testing.T) map[string]string {
	t.Helper()
	dir := filepath.Join(f.server.Dir, f.name)
	out := map[string]string{}
	if err := filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			if err == nil && e.Name() == stateDirName {
				return fs.SkipDir
			}
			return err
		}
		text, err := os.ReadFile(name)
		out[strings.TrimPrefix(name, dir+"/")] = string(text)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return out
}

// read returns the content of a source, by split name relative to the directory.
func (f *shareDir) read(ctx context.Context, path string) (map[string]string, error) {
	e := f.endpoint(path, false)
	splits, err := f.Splits(ctx, e)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, s := range splits {
		var text bytes.Buffer
		if err := f.Read(ctx, e, s, &text); err != nil {
			return nil, err
		}
		out[strings.TrimPrefix(s.Name, f.name+"/")] = text.String()
	}
	return out, nil
}

func TestServer(t *testing.T) {
	server := servers.StartSMB(t)
	t.Run("names", func(t *testing.T) { testNames(t, newShareDir(t, server, "names")) })
	t.Run("tables", func(t *testing.T) {
		f := newShareDir(t, server, "tables")
		connectortest.Tables(t, func(files map[string]string) { f.put(t, files) }, func(path string) (int, error) {
			got, err := f.read(t.Context(), path)
			return len(got), err
		})
	})
	t.Run("ranges", func(t *testing.T) { testRanges(t, newShareDir(t, server, "ranges")) })
	t.Run("changes", func(t *testing.T) { testChanges(t, newShareDir(t, server, "changes")) })
	t.Run("resume", func(t *testing.T) { testResume(t, newShareDir(t, server, "resume")) })
	t.Run("polled", func(t *testing.T) { testPolled(t, newShareDir(t, server, "polled")) })
	t.Run("publish", func(t *testing.T) { testPublish(t, newShareDir(t, server, "publish")) })
	t.Run("killed", func(t *testing.T) { testKilled(t, newShareDir(t, server, "killed")) })
	t.Run("refused", func(t *testing.T) { testPermanentErrors(t, newShareDir(t, server, "refused")) })
	t.Run("full", func(t *testing.T) { testFull(t, newShareDir(t, server, "full")) })
	t.Run("slow", func(t *testing.T) { testSlow(t, newShareDir(t, server, "slow")) })
	t.Run("restart", func(t *testing.T) { testRestart(t, newShareDir(t, server, "restart")) })
}

func testNames(t *testing.T, f *shareDir) {
	files := map[string]string{}
	for _, name := range []string{
		"day=1/a.csv", "day=1/b.csv", "day=2/a.csv", "day=2/sub/a.csv", "day=2/.hidden.csv", "day=2/_SUCCESS",
		"day=2/_temporary/a.csv", "other/a.csv", "sales[1].csv", "sales1.csv", "with space+plus%.csv", "Perú ü.csv",
	} {
		files[name] = "text of " + name
	}
	f.put(t, files)
	for path, want := range map[string][]string{
		"day=1/a.csv":          {"day=1/a.csv"},
		"day=*/a.csv":          {"day=1/a.csv", "day=2/a.csv"},
		"day=2/**/a.csv":       {"day=2/a.csv", "day=2/sub/a.csv"},
		"day=[2-9]/*.csv":      {"day=2/a.csv"},
		"day=2/":               {"day=2/a.csv", "day=2/sub/a.csv"},
		"sales[1].csv":         {"sales[1].csv"},
		"sales[12].csv":        {"sales1.csv"},
		"with space+plus%.csv": {"with space+plus%.csv"},
		"Per*.csv":             {"Perú ü.csv"},
	} {
		got, err := f.read(t.Context(), path)
		if names := slices.Sorted(maps.Keys(got)); err != nil || !slices.Equal(names, want) {
			t.Errorf("files of %s = %q, %v; want %q", path, names, err, want)
		}
		for name, text := range got {
			if text != files[name] {
				t.Errorf("%s: content of %s = %q, want %q", path, name, text, files[name])
			}
		}
	}
}

// random returns pseudo-random data, so that no range can be mistaken for another.
func random(size int) string {
	b := make([]byte, size)
	source := rand.NewChaCha8([32]byte{})
	if _, err := source.Read(b); err != nil {
		panic(err) // ChaCha8.Read never fails
	}
	return string(b)
}

func testRanges(t *testing.T, f *shareDir) {
	text := random(3*chunkSize + 12345)
	f.put(t, map[string]string{"large": text})
	e := f.endpoint("large", false)
	splits, err := f.Splits(t.Context(), e)
	if err != nil || len(splits) != 1 || splits[0].Size != int64(len(text)) {
		t.Fatalf("Splits() = %+v, %v; want one split of %d bytes", splits, err, len(text))
	}
	size := int64(len(text))
	for _, r := range [][2]int64{{0, size}, {0, -1}, {size - 8, 8}, {size - 8, -1}, {1, size - 1}, {chunkSize - 1, 2}, {7, 0}} {
		var got bytes.Buffer
		if err := f.ReadRange(t.Context(), e, splits[0], r[0], r[1], &got); err != nil {
			t.Errorf("ReadRange(%v): %v", r, err)
			continue
		}
		end := r[0] + r[1]
		if r[1] < 0 {
			end = size
		}
		if got.String() != text[r[0]:end] {
			t.Errorf("%v: got %d bytes with the wrong content", r, got.Len())
		}
	}
	if err := f.ReadRange(t.Context(), e, splits[0], size-1, 2, &bytes.Buffer{}); err == nil {
		t.Error("reading a range past the end succeeded")
	}
}

// A read fails if the file changes after it was listed, whether before or during the read.
func testChanges(t *testing.T, f *shareDir) {
	text := random(3 * chunkSize)
	path := filepath.Join(f.server.Dir, f.name, "a")
	for name, change := range map[string]func() error{
		"other text": func() error { return os.WriteFile(path, []byte(text[1:]+"x"), 0o644) },
		"shorter":    func() error { return os.Truncate(path, chunkSize) },
		"deleted":    func() error { return os.Remove(path) },
		"replaced": func() error {
			return errors.Join(os.WriteFile(path+"2", []byte(text), 0o644), os.Rename(path+"2", path))
		},
	} {
		for _, when := range []string{"before", "while"} {
			f.put(t, map[string]string{"a": text})
			e := f.endpoint("a", false)
			splits, err := f.Splits(t.Context(), e)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(20 * time.Millisecond) // file timestamps have the resolution of the kernel's tick
			changed := false
			alter := func() {
				if !changed {
					changed = true
					if err := change(); err != nil {
						t.Fatal(err)
					}
				}
			}
			if when == "before" {
				alter()
			}
			err = f.Read(t.Context(), e, splits[0], writerFunc(func(p []byte) (int, error) { alter(); return len(p), nil }))
			if err == nil || !strings.Contains(err.Error(), "changed") {
				t.Errorf(`%s, %s reading: error = %v, want a "changed" error`, name, when, err)
			}
		}
	}
}

func testResume(t *testing.T, f *shareDir) {
	position, e := "", f.endpoint("", false)
	f.put(t, map[string]string{"a": "one,", "b": "two,"})
	for i, want := range []string{"one,two,", "", "three,"} {
		if got := connectortest.Resume(t, f, e, &position, func() {}); got != want {
			t.Errorf("run %d read %q, want %q", i+1, got, want)
		}
		if i == 1 {
			f.put(t, map[string]string{"c": "three,"})
		}
	}
}

// A file that is moved into the directory keeps its modification time, so it can be older than every file read so
// far.
func testPolled(t *testing.T, f *shareDir) {
	modTime := time.Now()
	connectortest.Polled(t, f, f.endpoint("", false), func(name, text string) {
		f.put(t, map[string]string{name: text})
		modTime = modTime.Add(-time.Hour)
		if err := os.Chtimes(filepath.Join(f.server.Dir, f.name, name), modTime, modTime); err != nil {
			t.Fatal(err)
		}
	})
}

func testPublish(t *testing.T, f *shareDir) {
	large := random(3*chunkSize + 5)
	publish := func(path, id string, parts ...connector.Part) {
		t.Helper()
		if err := f.Check(t.Context(), f.endpoint(path, true)); err != nil {
			t.Error(err)
		}
		if err := f.Publish(t.Context(), f.endpoint(path, true), connector.Publication{ID: id, Parts: parts}); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]string{}
	checkFiles := func() {
		t.Helper()
		if got := f.files(t); !maps.Equal(got, want) {
			t.Errorf("got the files %q, want %q", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
		}
	}
	publish("new/deep/a.csv", "run-1", connectortest.Part(t, "a,b\n", 1), connectortest.Part(t, large, 1))
	want["new/deep/a.csv"] = "a,b\n" + large
	checkFiles()
	publish("new/deep/a.csv", "run-2", connectortest.Part(t, "newer", 1))
	want["new/deep/a.csv"] = "newer"
	checkFiles()
	publish("new/deep/a.csv", "run-1", connectortest.Part(t, "a,b\n", 1)) // a late retry of an old publication
	checkFiles()
	publish("none.csv", "run-1", connectortest.Part(t, "", 0))
	want["none.csv"] = ""
	checkFiles()
	prefix := f.server.Address + "/data/publish/"
	archive := connectortest.Archive(t, [][2]string{{prefix + "land=A%2FB/a.csv", "1"}, {prefix + "land=Perú/a.csv", "2"}, {prefix + "land=A%2FB/a.csv", "3"}}...)
	publish("land={land}/a.csv", "run-3", archive)
	want["land=A%2FB/a.csv"], want["land=Perú/a.csv"] = "13", "2"
	checkFiles()
	caseCollision := connectortest.Archive(t, [][2]string{{prefix + "land=peru/a.csv", "1"}, {prefix + "land=Peru/a.csv", "2"}}...)
	wantPermanent(t, f.Publish(t.Context(), f.endpoint("land={land}/a.csv", true), connector.Publication{ID: "run-4", Parts: []connector.Part{caseCollision}}), "the same file on the share")
	checkFiles()
	var many [][2]string
	for i := range filesPerConnection * maxConnections {
		name := fmt.Sprintf("year=%d/day=%d/a.csv", i/10, i)
		many, want[name] = append(many, [2]string{prefix + name, name}), name
	}
	publish("year={year}/day={day}/a.csv", "run-5", connectortest.Archive(t, many...))
	checkFiles()
	for i := range maxDoneMarkers {
		publish("many", fmt.Sprint("run-", i), connectortest.Part(t, fmt.Sprint(i), 1))
	}
	want["many"] = fmt.Sprint(maxDoneMarkers - 1)
	checkFiles()
	markers, err := os.ReadDir(filepath.Join(f.server.Dir, f.name, stateDirName))
	if err != nil || len(markers) != maxDoneMarkers {
		t.Errorf("got %d files in %s, %v; want maxDoneMarkers", len(markers), stateDirName, err)
	}
}

// A publisher may be killed at any time. Each file is either the old or the new version, and eventually all files
// are new.
func testKilled(t *testing.T, f *shareDir) {
	text := random(5 * chunkSize)
	want := func(i int) map[string]string {
		out := map[string]string{"shop=A%2FB/a": fmt.Sprint(i, text)}
		for shop := range 20 {
			out[fmt.Sprintf("shop=%d/a", shop)] = fmt.Sprint(i, " ", shop)
		}
		return out
	}
	newPublication := func(i int) connector.Publication {
		var chunks [][2]string
		for name, text := range want(i) {
			chunks = append(chunks, [2]string{f.server.Address + "/data/killed/" + name, text})
		}
		return connector.Publication{ID: fmt.Sprint("run-", i), Parts: []connector.Part{connectortest.Archive(t, chunks...)}}
	}
	connectortest.Killed(t, f.endpoint("shop={shop}/a", true), 12, newPublication, func(i int, done bool) {
		got := f.files(t)
		for name, text := range want(i) {
			if got[name] != text && (done || got[name] != want(i - 1)[name]) && (i > 0 || got[name] != "") {
				t.Fatalf("publication %d: %s has %d bytes (done=%t), want a complete old or new file", i, name, len(got[name]), done)
			}
		}
	})
}

func testPermanentErrors(t *testing.T, f *shareDir) {
	f.put(t, map[string]string{"a": "text", "b/c": ""})
	address := f.server.Address
	for name, tt := range map[string]struct {
		change func(*connector.Endpoint)
		want   string
	}{
		"wrong password": {func(e *connector.Endpoint) { e.Auth = f.server.User + ":planted-secret" }, "logon"},
		"wrong user":     {func(e *connector.Endpoint) { e.Auth = "nobody-here:planted-secret" }, "logon"},
		"no share":       {func(e *connector.Endpoint) { e.URI = "smb://" + address + "/missing/a" }, "share name"},
		"no file":        {func(e *connector.Endpoint) { e.URI += "b" }, "refused/ab"},
		"no directory":   {func(e *connector.Endpoint) { e.URI += "b/" }, "refused/ab"},
		"a directory":    {func(e *connector.Endpoint) { e.URI = strings.TrimSuffix(e.URI, "a") + "b" }, "is a directory"},
		"none matches":   {func(e *connector.Endpoint) { e.URI += "x*" }, "no such file"},
		"a bad secret":   {func(e *connector.Endpoint) { e.Auth = "planted-secret" }, "invalid format"},
	} {
		t.Run(name, func(t *testing.T) {
			e := f.endpoint("a", false)
			tt.change(&e)
			_, err := f.Splits(t.Context(), e)
			wantPermanent(t, err, tt.want)
		})
	}
	e := f.endpoint("a", true)
	e.URI = strings.Replace(e.URI, "/data/", "/fixed/", 1)
	wantPermanent(t, f.Check(t.Context(), e), "permission")
	wantPermanent(t, f.Publish(t.Context(), e, connector.Publication{ID: "1", Parts: []connector.Part{connectortest.Part(t, "x", 1)}}), "permission")
	e = f.endpoint("a", false)
	e.Auth = f.server.Domain + `\` + e.Auth
	if _, err := f.Splits(t.Context(), e); err != nil {
		t.Error(err)
	}
}

// wantPermanent fails the test unless err is a permanent error that contains want and has a hint. The error must not
// leak a secret; the secrets in these tests contain the word "planted".
func wantPermanent(t *testing.T, err error, want string) {
	t.Helper()
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || !e.Permanent || e.Hint == "" || !strings.Contains(strings.ToLower(err.Error()), want) || strings.Contains(err.Error()+e.Hint, "planted") {
		t.Errorf("error = %v (%#v), want a permanent error that contains %q and no secret", err, err, want)
	}
}

// Running out of space leaves the old file intact, and is a retryable error.
func testFull(t *testing.T, f *shareDir) {
	f.put(t, map[string]string{"a": "old"})
	p := connector.Publication{ID: "1", Parts: []connector.Part{connectortest.Part(t, random(servers.MaxFile+1), 1)}}
	err := f.Publish(t.Context(), f.endpoint("a", true), p)
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || e.Permanent || e.Hint != "free up space on the share" {
		t.Errorf("error = %v (%#v), want a retryable error with a hint about free space", err, err)
	}
	if got := f.files(t); got["a"] != "old" {
		t.Errorf("the old file was replaced by %d bytes", len(got["a"]))
	}
}

// The connector waits for a restarting server, both while it reads and while it writes a file.
func testRestart(t *testing.T, f *shareDir) {
	text := random(4 * chunkSize)
	f.put(t, map[string]string{"a": text})
	e := f.endpoint("a", false)
	splits, err := f.Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	restarted := false
	err = f.Read(t.Context(), e, splits[0], writerFunc(func(p []byte) (int, error) {
		if !restarted {
			restarted = true
			f.server.Stop(t)
			f.server.Restart(t)
		}
		return got.Write(p)
	}))
	if err != nil || got.String() != text {
		t.Errorf("got %d bytes, want %d; error: %v", got.Len(), len(text), err)
	}
	f.server.Stop(t)
	placeholder, err := net.Listen("tcp", f.server.Address)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		done <- f.Publish(t.Context(), f.endpoint("b", true), connector.Publication{ID: "1", Parts: []connector.Part{connectortest.Part(t, text, 1)}})
	}()
	conn, err := placeholder.Accept() // the connector has noticed that the server is down
	if err = errors.Join(err, placeholder.Close()); err != nil {
		t.Fatal(err)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	f.server.Restart(t)
	if err := <-done; err != nil || f.files(t)["b"] != text {
		t.Errorf("wrote %d bytes, %v; want the whole file", len(f.files(t)["b"]), err)
	}
}

// The connector tolerates a server that pauses for a while.
func testSlow(t *testing.T, f *shareDir) {
	f.put(t, map[string]string{"a": "text"})
	if _, err := f.read(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	f.server.Pause(t)
	time.AfterFunc(time.Second, func() { f.server.Resume(t) })
	if got, err := f.read(t.Context(), "a"); err != nil || got["a"] != "text" {
		t.Errorf("read() after a pause = %q, %v; want file a", got, err)
	}
	f.server.Pause(t)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := f.read(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error of a cancelled read = %v, want DeadlineExceeded", err)
	}
	f.server.Resume(t)
}

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }
