package netboot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
)

// build writes an image the way the image builder does, with the checksums last.
func build(t testing.TB, dir, label string) {
	t.Helper()
	var sums strings.Builder
	for _, name := range []string{initramfsFile, kernelFile} {
		data := bytes.Repeat([]byte(label+" "+name+"\n"), 20000)
		sum := sha256.Sum256(data)
		fmt.Fprintf(&sums, "%s  %s\n", hex.EncodeToString(sum[:]), name)
		replace(t, filepath.Join(dir, name), data)
	}
	replace(t, filepath.Join(dir, sumsFile), []byte(sums.String()))
}

func replace(t testing.TB, file string, data []byte) {
	t.Helper()
	check(t, os.WriteFile(file+".new", data, 0o600))
	check(t, os.Rename(file+".new", file))
}

// newTestServer returns an HTTP server with a test image and the given Ask function, and the image directory.
func newTestServer(t testing.TB, ask func(context.Context, Request) (Answer, error)) (*httpServer, string) {
	t.Helper()
	dir := t.TempDir()
	build(t, dir, "first")
	log := slog.New(slog.DiscardHandler)
	i, err := openImages(dir, log)
	check(t, err)
	return &httpServer{base: "http://10.0.0.5:7465", images: i, ask: ask, log: log}, dir
}

func get(t testing.TB, h *httpServer, path string, header ...string) *http.Response {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	p, err := r.URL.Parse(path)
	check(t, err)
	r.URL = p
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := recorder{httptest.NewRecorder()}
	h.handler().ServeHTTP(w, r)
	return w.Result()
}

// recorder is a ResponseRecorder that supports write deadlines.
type recorder struct{ *httptest.ResponseRecorder }

func (recorder) SetWriteDeadline(time.Time) error { return nil }

func text(t testing.TB, r *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(r.Body)
	check(t, err)
	return string(b)
}

const machineURL = "/machine?mac=52-54-00-12-34-56&uuid=4c4c4544-0042-3510-8052-B4C04F4D4B32&platform=efi"

// askBoots returns an Ask function that boots every machine as a node, with a new token each time.
func askBoots() func(context.Context, Request) (Answer, error) {
	n := 0
	return func(_ context.Context, m Request) (Answer, error) {
		n++
		return Answer{Node: "n7", KernelArgs: []string{"runink.node=n7", fmt.Sprintf("runink.token=rt_%d", n)}, Messages: []string{"machine " + m.MAC + " is node n7"}}, nil
	}
}

// promptLine is the script line that waits before a retry. A user at the console can abort the wait.
const promptLine = "prompt --key 0x1b --timeout 5000 Esc: boot from the next device && exit 1 ||\n"

func TestScripts(t *testing.T) {
	var got Machine
	for _, tt := range []struct {
		name      string
		ask       func(context.Context, Request) (Answer, error)
		want      []string // in this order
		forbidden string
	}{
		{"boots", askBoots(), []string{
			"#!ipxe\n", "echo Runink: machine 52:54:00:12:34:56 is node n7\n", "kernel http://10.0.0.5:7465/sha256/",
			"/vmlinuz initrd=initramfs.cpio.zst console=tty0 console=ttyS0,115200 loglevel=5 panic=30 extra=1 runink.node=n7 runink.token=rt_1",
			" BOOTIF=01-52-54-00-12-34-56 BOOTIF_UUID=4c4c4544-0042-3510-8052-b4c04f4d4b32 BOOTIF_PLATFORM=efi BOOTIF_SERVER=10.0.0.5:7465 BOOTIF_REPEATS=0 || goto failed\n",
			"initrd http://10.0.0.5:7465/sha256/", "/initramfs.cpio.zst || goto failed\nboot || goto failed\n:failed\n", ":again\n" + promptLine + "imgfree\nchain --autofree --replace http://10.0.0.5:7465/machine?mac=",
		}, ""},
		{"waits", func(context.Context, Request) (Answer, error) {
			return Answer{Messages: []string{"not admitted", "type this"}}, nil
		}, []string{
			"#!ipxe\n", "echo Runink: not admitted\necho Runink: type this\n:again\n" + promptLine,
			"chain --autofree --replace http://10.0.0.5:7465/machine?mac=52%3A54%3A00%3A12%3A34%3A56&platform=efi&uuid=4c4c4544-0042-3510-8052-b4c04f4d4b32 || goto again\n",
		}, "iseq"},
		{"is not admitted", func(context.Context, Request) (Answer, error) {
			return Answer{Messages: []string{"not admitted"}, Unknown: true}, nil
		}, []string{
			"echo Runink: not admitted\necho Runink: it will retry for 10 minutes, and then boot from its next device\n",
			":again\ninc asked ||\niseq ${asked} 120 && exit 1 ||\n" + promptLine + "imgfree\nchain --autofree --replace http://",
		}, "kernel"},
		{"cluster is unavailable", func(context.Context, Request) (Answer, error) {
			return Answer{}, errs.E(errs.Unavailable, "call", "nobody answers; ${evil} || poweroff\nshell").WithHint("start one")
		}, []string{"#!ipxe\n", "echo Runink: call: nobody answers    evil     poweroff shell\necho Runink: start one\n", ":again\n"}, "kernel"},
		{"arguments with iPXE syntax", func(context.Context, Request) (Answer, error) {
			return Answer{Node: "n7", KernelArgs: []string{"a=${net0/mac}"}}, nil
		}, []string{"characters that iPXE would interpret\n", ":again\n"}, "kernel http"},
		{"command line too long", func(context.Context, Request) (Answer, error) {
			return Answer{Node: "n7", KernelArgs: []string{strings.Repeat("a", 2000)}}, nil
		}, []string{"the kernel command line of node n7 is 2", ":again\n"}, "kernel http"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, _ := newTestServer(t, func(ctx context.Context, m Request) (Answer, error) {
				got = m.Machine
				return tt.ask(ctx, m)
			})
			h.extraArgs = []string{"extra=1"}
			r := get(t, h, machineURL)
			script := text(t, r)
			if r.StatusCode != 200 || r.Header.Get("Cache-Control") != "no-store" || tt.forbidden != "" && strings.Contains(script, tt.forbidden) {
				t.Errorf("got %s with headers %v, want 200, no-store and a script without %q:\n%s", r.Status, r.Header, tt.forbidden, script)
			}
			for _, want := range tt.want {
				i := strings.Index(script, want)
				if i < 0 {
					t.Fatalf("%q not found in the rest of the script:\n%s", want, script)
				}
				script = script[i+len(want):]
			}
			if want := (Machine{"52:54:00:12:34:56", "4c4c4544-0042-3510-8052-b4c04f4d4b32", UEFI}); got != want {
				t.Errorf("Ask received machine %+v, want %+v", got, want)
			}
		})
	}
}

func TestInvalidMachineRequests(t *testing.T) {
	asks := 0
	h, _ := newTestServer(t, func(context.Context, Request) (Answer, error) { asks++; return Answer{}, errors.New("no") })
	for name, tt := range map[string]struct {
		path string
		want int
	}{
		"no MAC address":      {"/machine?platform=efi", 400},
		"invalid MAC address": {"/machine?mac=52-54-00-12-34&platform=efi", 400},
		"invalid UUID":        {"/machine?mac=52-54-00-12-34-56&uuid=x&platform=efi", 400},
		"invalid platform":    {"/machine?mac=52-54-00-12-34-56&platform=riscv", 400},
		"another path":        {"/", 404},
		"a directory":         {"/sha256/", 404},
		"unknown digest":      {"/sha256/" + strings.Repeat("0", 64) + "/vmlinuz", 404},
		"path traversal":      {"/sha256/../../../../etc/passwd", 404},
	} {
		t.Run(name, func(t *testing.T) {
			r := get(t, h, tt.path)
			if r.StatusCode != tt.want && r.StatusCode != http.StatusMovedPermanently && r.StatusCode != http.StatusTemporaryRedirect {
				t.Errorf("GET %s = %s, want %d or a redirect", tt.path, r.Status, tt.want)
			}
		})
	}
	if asks > 0 {
		t.Errorf("Ask was called %d times, want 0", asks)
	}
	// Firmware without a UUID reports all zeros or all ones.
	var m Machine
	h.ask = func(_ context.Context, got Request) (Answer, error) { m = got.Machine; return Answer{}, nil }
	for _, u := range []string{"", "00000000-0000-0000-0000-000000000000", "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF"} {
		if get(t, h, "/machine?mac=52-54-00-12-34-56&platform=pcbios&uuid="+u); m.MAC == "" || m.UUID != "" || m.Firmware != BIOS {
			t.Errorf("uuid=%q: machine = %+v, want a BIOS machine with no UUID", u, m)
		}
	}
}

var blobURLPattern = regexp.MustCompile(`http://10\.0\.0\.5:7465(/sha256/[0-9a-f]{64}/[a-z.]+)`)

// scriptFiles returns the paths of the files that the boot script fetches.
func scriptFiles(t *testing.T, h *httpServer) []string {
	t.Helper()
	var out []string
	for _, m := range blobURLPattern.FindAllStringSubmatch(text(t, get(t, h, machineURL)), -1) {
		out = append(out, m[1])
	}
	if len(out) != 2 {
		t.Fatalf("the script fetches %v, want two files", out)
	}
	return out
}

// checkServed checks that the file at name comes from the given build, and that name contains its digest.
func checkServed(t *testing.T, h *httpServer, name, build string) {
	t.Helper()
	r := get(t, h, name)
	data := text(t, r)
	sum := sha256.Sum256([]byte(data))
	if r.StatusCode != 200 || !strings.HasPrefix(data, build+" ") || !strings.Contains(name, hex.EncodeToString(sum[:])) {
		t.Errorf("GET %s = %s, body %.20q, sha256 %x; want 200 with the expected build and the digest in the URL", name, r.Status, data, sum)
	}
}

// A build that replaces the files in the middle of a boot does not affect that boot: the old URLs keep serving the
// old contents, also for range requests. The next boot gets new URLs. Files that are half-written or do not match
// the checksums are never served.
func TestImageReplacedDuringABoot(t *testing.T) {
	h, dir := newTestServer(t, askBoots())
	now := time.Unix(1000, 0)
	h.images.now = func() time.Time { return now }
	oldURLs := scriptFiles(t, h)
	firstResp := get(t, h, oldURLs[0], "Range", "bytes=0-99999")
	first := text(t, firstResp)
	if firstResp.StatusCode != http.StatusPartialContent || len(first) != 100000 {
		t.Fatalf("first range: got %s with %d bytes, want 206 with 100000 bytes", firstResp.Status, len(first))
	}

	// Overwrite the kernel in place, which our builder never does. Neither the URL nor the served content changes.
	check(t, os.WriteFile(filepath.Join(dir, kernelFile), []byte("half a ker"), 0o600))
	if got := scriptFiles(t, h); got[0] != oldURLs[0] {
		t.Errorf("a half-written kernel is served as %s", got[0])
	}
	checkServed(t, h, oldURLs[0], "first")
	// A complete build with wrong checksums, and then the correct checksums.
	build(t, dir, "second")
	sums, err := os.ReadFile(filepath.Join(dir, sumsFile))
	check(t, err)
	replace(t, filepath.Join(dir, sumsFile), bytes.Replace(sums, sums[:8], []byte("00000000"), 1))
	if got := scriptFiles(t, h); got[0] != oldURLs[0] || got[1] != oldURLs[1] {
		t.Errorf("with wrong checksums: the script fetches %v, want the previous build", got)
	}
	replace(t, filepath.Join(dir, sumsFile), sums)
	newURLs := scriptFiles(t, h)
	if newURLs[0] == oldURLs[0] || newURLs[1] == oldURLs[1] {
		t.Errorf("the new build reuses the old build's URLs: old %v, new %v", oldURLs, newURLs)
	}
	for _, n := range newURLs {
		checkServed(t, h, n, "second")
	}
	secondResp := get(t, h, oldURLs[0], "Range", "bytes=100000-", "If-Range", firstResp.Header.Get("ETag"))
	if secondResp.StatusCode != http.StatusPartialContent {
		t.Fatalf("second range: status = %s, want 206", secondResp.Status)
	}
	sum := sha256.Sum256([]byte(first + text(t, secondResp)))
	if !strings.Contains(oldURLs[0], hex.EncodeToString(sum[:])) {
		t.Error("the two ranges of one URL come from different files")
	}

	// The first build has not been offered for over an hour, but one transfer is still reading it.
	_, done, ok := h.images.open(strings.Split(oldURLs[1], "/")[2], initramfsFile)
	if !ok {
		t.Fatal("the old initramfs was evicted too early")
	}
	now = now.Add(2 * keepFor)
	build(t, dir, "third")
	scriptFiles(t, h)
	checkServed(t, h, oldURLs[1], "first")
	done()
	now = now.Add(2 * keepFor)
	build(t, dir, "fourth")
	scriptFiles(t, h)
	if r := get(t, h, oldURLs[1]); r.StatusCode != 404 || !strings.Contains(text(t, r), "the machine's script lists the current files") {
		t.Errorf("GET of an evicted build: status = %s, want 404", r.Status)
	}
	// Only a few builds are kept, however many there are.
	for i := range 10 {
		build(t, dir, fmt.Sprint("again", i))
		scriptFiles(t, h)
	}
	if n := len(h.images.entries); n > keepImages {
		t.Errorf("%d images are cached, want at most keepImages", n)
	}
	// The last build is still served after the directory is removed.
	check(t, os.RemoveAll(dir))
	checkServed(t, h, scriptFiles(t, h)[0], "again9")
}

// While one request is loading a new image, which is slow, other requests are served the previous image.
func TestReloadDoesNotBlockRequests(t *testing.T) {
	h, dir := newTestServer(t, askBoots())
	old := scriptFiles(t, h)
	h.images.loadMu.Lock()
	build(t, dir, "second")
	if got := scriptFiles(t, h); got[0] != old[0] {
		t.Errorf("the script fetches %v, want the previous image", got)
	}
	checkServed(t, h, old[0], "first")
	h.images.loadMu.Unlock()
	checkServed(t, h, scriptFiles(t, h)[0], "second")
}

// A client that stalls in the middle of a file does not affect other clients.
func TestHTTPClientThatStopsHalfWay(t *testing.T) {
	h, _ := newTestServer(t, askBoots())
	s := httptest.NewServer(h.handler())
	defer s.Close()
	name := scriptFiles(t, h)[0]
	stalledResp, err := http.Get(s.URL + name)
	check(t, err)
	if _, err := io.ReadFull(stalledResp.Body, make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	fullResp, err := http.Get(s.URL + name)
	check(t, err)
	data, err := io.ReadAll(fullResp.Body)
	sum := sha256.Sum256(data)
	if err != nil || !strings.Contains(name, hex.EncodeToString(sum[:])) {
		t.Errorf("second client: got %d bytes, err = %v; want the complete file", len(data), err)
	}
	check(t, errors.Join(stalledResp.Body.Close(), fullResp.Body.Close()))
	for { // wait until the server notices the disconnect
		h.images.mu.Lock()
		uses := h.images.entries[0].activeTransfers
		h.images.mu.Unlock()
		if uses == 0 {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func TestNoImage(t *testing.T) {
	dir := t.TempDir()
	_, err := openImages(dir, slog.New(slog.DiscardHandler))
	if errs.KindOf(err) != errs.NotFound || errs.HintOf(err) == "" {
		t.Errorf("no image: err = %v, want NotFound", err)
	}
	build(t, dir, "first")
	check(t, os.WriteFile(filepath.Join(dir, kernelFile), []byte("another kernel"), 0o600))
	if _, err = openImages(dir, slog.New(slog.DiscardHandler)); errs.KindOf(err) != errs.Corrupt || !strings.Contains(err.Error(), "vmlinuz has sha256") {
		t.Errorf("a wrong kernel: err = %v, want Corrupt", err)
	}
}

// archive writes an install archive for the image that build created with label, with extra appended.
func archive(t testing.TB, dir, label, extra string) []byte {
	t.Helper()
	var b []byte
	for _, name := range []string{initramfsFile, kernelFile} {
		b = append(append(b, "070701 "...), bytes.Repeat([]byte(label+" "+name+"\n"), 20000)...)
	}
	b = append(b, extra...)
	replace(t, filepath.Join(dir, ArchiveFile), b)
	return b
}

// A machine that is told to install to disk gets the initramfs and the install archive as one file. Other machines
// get only the initramfs. If there is no archive, the machine waits and shows the command that creates the archive.
// An archive's URL keeps serving the same contents, even after the archive is replaced.
func TestInstallArchive(t *testing.T) {
	args, asks := []string{"runink.node=n7", "runink.install=path:/dev/sda", "runink.token=rt_1"}, 0
	h, dir := newTestServer(t, func(_ context.Context, m Request) (Answer, error) {
		if m.CannotInstall != nil && requestsInstall(args) {
			return Answer{}, m.CannotInstall // like the real cluster, mint no token in this case
		}
		asks++
		return Answer{Node: "n7", KernelArgs: args}, nil
	})
	ask := func() string { t.Helper(); return text(t, get(t, h, machineURL)) }
	path := regexp.MustCompile(`(?m)^initrd http://10\.0\.0\.5:7465(/sha256/[0-9a-f]{64}/\S+) \|\| goto failed$`)
	initrdURL := func(script string) string {
		t.Helper()
		all := path.FindAllStringSubmatch(script, -1)
		if len(all) != 1 || !strings.Contains(script, " initrd="+filepath.Base(all[0][1])+" ") {
			t.Fatalf("want exactly one initrd, also named on the kernel command line:\n%s", script)
		}
		return all[0][1]
	}
	served := func(path string) []byte { t.Helper(); return []byte(text(t, get(t, h, path))) }
	checkRejected := func(name, want string) {
		t.Helper()
		script := ask()
		if strings.Contains(script, "kernel http") || !strings.Contains(script, want) || !strings.Contains(script, "bin/runink-image archive -image ") || !strings.Contains(script, ":again\n") {
			t.Errorf("%s: got script\n%s", name, script)
		}
	}
	checkRejected("without an archive", "no such file")
	archive(t, dir, "older", "")
	for range 3 {
		checkRejected("with another image's archive", "does not match the image in its directory")
	}
	if asks != 0 {
		t.Errorf("%d unusable tokens were minted", asks)
	}
	first := archive(t, dir, "first", "")
	initramfs, err := os.ReadFile(filepath.Join(dir, initramfsFile))
	check(t, err)
	firstURL := initrdURL(ask())
	got := served(firstURL)
	archiveOffset := len(initramfs)
	for archiveOffset%4 != 0 {
		archiveOffset++
	}
	if !bytes.HasPrefix(got, initramfs) || len(got) != archiveOffset+len(first) || !bytes.Equal(got[archiveOffset:], first) || len(bytes.Trim(got[len(initramfs):archiveOffset], "\x00")) != 0 {
		t.Errorf("initramfs has %d bytes and archive %d, but %d were served", len(initramfs), len(first), len(got))
	}
	if url := initrdURL(ask()); url != firstURL {
		t.Errorf("the same archive is served as %s and then as %s", firstURL, url)
	}
	archive(t, dir, "first", "and something new")
	if secondURL := initrdURL(ask()); secondURL == firstURL || len(served(secondURL)) <= len(got) {
		t.Errorf("replaced archive is served as %s, want a larger file at a URL other than %s", secondURL, firstURL)
	}
	if now := served(firstURL); !bytes.Equal(now, got) {
		t.Error("the URL of the older archive serves different contents")
	}
	args = args[:1]
	if plain := initrdURL(ask()); filepath.Base(plain) != initramfsFile || !bytes.Equal(served(plain), initramfs) {
		t.Errorf("without runink.install: initrd = %s, want the plain initramfs", plain)
	}
	args = []string{"runink.node=n7", "runink.install=path:/dev/sda", "runink.token=rt_1"}
	if url := initrdURL(ask()); filepath.Base(url) != installFile {
		t.Errorf("with runink.install: initrd = %s, want the install file", url)
	}
	if script := ask(); !strings.Contains(script, " rootfstype=ramfs ") {
		t.Errorf("the install script lets the kernel unpack into only half of the memory:\n%s", script)
	}
	check(t, os.Remove(filepath.Join(dir, ArchiveFile)))
	checkRejected("with an archive that was removed", "no such file")
	archive(t, dir, "first", "")
	build(t, dir, "second")
	checkRejected("with the previous image's archive", "does not match the image in its directory")
}

func currentImage(i *imageCache) Image {
	img, _ := i.current()
	return img
}

// A problem with the image directory is logged only once until the directory changes again, however many machines
// ask in the meantime.
func TestIncompleteImageIsLoggedOnce(t *testing.T) {
	dir := t.TempDir()
	build(t, dir, "first")
	var log bytes.Buffer
	i, err := openImages(dir, slog.New(slog.NewTextHandler(&log, nil)))
	check(t, err)
	h := &httpServer{base: "http://10.0.0.5:7465", images: i, ask: askBoots(), log: slog.New(slog.DiscardHandler)}
	first := scriptFiles(t, h)
	checkLogged := func(stage string, want int) {
		t.Helper()
		for range 3 {
			if got := scriptFiles(t, h); got[0] != first[0] {
				t.Errorf("%s: the script fetches %v, want the first build", stage, got)
			}
		}
		if n := strings.Count(log.String(), "image directory is incomplete"); n != want {
			t.Errorf("%s: logged %d times, want %d:\n%s", stage, n, want, log.String())
		}
	}
	checkLogged("complete", 0)
	sums, err := os.ReadFile(filepath.Join(dir, sumsFile))
	check(t, err)
	check(t, os.Remove(filepath.Join(dir, sumsFile)))
	checkLogged("without sums", 1)
	replace(t, filepath.Join(dir, sumsFile), append([]byte("0"), sums[1:]...))
	checkLogged("with wrong sums", 2)
	replace(t, filepath.Join(dir, sumsFile), sums)
	checkLogged("complete again", 2)
	check(t, os.Remove(filepath.Join(dir, sumsFile)))
	checkLogged("without sums again", 3)
}

// FuzzHTTP checks that a file served under a digest always has that digest, and that a client cannot inject lines
// into a script.
func FuzzHTTP(f *testing.F) {
	h, _ := newTestServer(f, func(_ context.Context, m Request) (Answer, error) {
		return Answer{Messages: []string{m.MAC, m.UUID}}, nil
	})
	img := currentImage(h.images)
	f.Add(img.Kernel.path(), "")
	f.Add("/machine", "mac=52-54-00-12-34-56&uuid=&platform=efi")
	f.Add("/sha256/../boot.ipxe", "a=b")
	f.Add("/sha256/"+img.Kernel.Digest+"/"+initramfsFile, "%")
	line := regexp.MustCompile(`^(#!ipxe|echo Runink: [0-9a-f:-]*|:again|prompt --key 0x1b --timeout 5000 Esc: boot from the next device && exit 1 \|\||imgfree|chain --autofree --replace http://10\.0\.0\.5:7465/machine\?[0-9a-zA-Z%&=.-]* \|\| goto again)$`)
	f.Fuzz(func(t *testing.T, path, query string) {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.URL.Path, r.URL.RawQuery = path, query
		w := recorder{httptest.NewRecorder()}
		h.handler().ServeHTTP(w, r)
		body := w.Body.Bytes()
		if w.Code != 200 {
			return
		}
		switch {
		case path == "/machine":
			for l := range strings.Lines(string(body)) {
				if !line.MatchString(strings.TrimSuffix(l, "\n")) {
					t.Errorf("unexpected script line %q", l)
				}
			}
		case path == "/boot.ipxe":
		default:
			if sum := sha256.Sum256(body); path != "/sha256/"+hex.EncodeToString(sum[:])+"/"+filepath.Base(path) {
				t.Errorf("GET %q: body has sha256 %x, want the digest in the URL", path, sum)
			}
		}
	})
}
