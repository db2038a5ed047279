package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// writeBadFiles fills a user's working directory with one valid pipeline and many invalid variants. Each variant
// differs from the valid pipeline by one replacement.
func writeBadFiles(t *testing.T, dir string) {
	t.Helper()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module example.com/count\n\ngo 1.26\n")
	write("steps.go", `package count

type Wide struct {
	A int
	B int
}

type Out struct{ A int }

func Narrow(w Wide) (Out, error) { return Out{w.A + w.B}, nil }
`)
	write("contracts/row.go", "package contracts\n\ntype Row struct {\n\tA int `json:\"a\"`\n}\n")
	write("in.jsonl", "{\"a\":1}\n{\"a\":2}\n")
	write("count.dsl", countDSL)
	for name, change := range map[string][2]string{
		"broken":    {`name="in")`, `name="in"`},
		"nostep":    {`@step("filter", where="a > 1", name="big")`, `@step("Sieve", name="big")`},
		"nobuiltin": {`@step("filter", where="a > 1", name="big")`, `@step("filtr", where="a > 1", name="big")`},
		"edge":      {`@step("filter", where="a > 1", name="big")`, `@step("Narrow", name="big")`},
		"contract":  {"contracts.Row", "contracts.Rwo"},
		"none":      {`in.jsonl", name="in") @contract("contracts.Row")`, `nowhere.jsonl", name="in")`},
		"exit":      {`@dlq("file://bad.jsonl")`, ``},
		"herdless":  {`@herd("analytics")`, ``},
		"large":     {`where="a > 1", name="big")`, `where="a > 1", name="big") @requires(memory="2Gi")`},
		"missing":   {"file://in.jsonl", "file://nowhere.jsonl"},
		"absent":    {`@herd("analytics")`, `@herd("analytcis")`},
		"key":       {`name="out")`, `nmae="out")`},
	} {
		text := strings.Replace(countDSL, change[0], change[1], 1)
		if text == countDSL {
			t.Fatalf("the replacement for %s.dsl changed nothing", name)
		}
		write(name+".dsl", text)
	}
}

// TestBadInputChangesNothing passes many kinds of invalid input to the CLI, against a running control node. Each
// input must be rejected with its location and a hint, and must leave both the cluster and the user's directory
// unchanged.
//
//test:covers api controlplane
func TestBadInputChangesNothing(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := startRealCluster(t)
	writeBadFiles(t, c.work)
	c.mustRun("herd", "put", "analytics", "--cpu", "2", "--memory", "1Gi")
	c.mustRun("build", "count.dsl", "--out", "good.bundle")
	goodBundle, err := os.ReadFile(filepath.Join(c.work, "good.bundle"))
	if err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{
		"short.bundle": goodBundle[:len(goodBundle)/2],
		"bits.bundle":  append([]byte{goodBundle[0] ^ 1}, goodBundle[1:]...),
		"text.bundle":  []byte("hello"),
	} {
		if err := os.WriteFile(filepath.Join(c.work, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	// Submit a valid run first. The run and its blobs must survive all the invalid commands.
	c.mustRun("run", "good.bundle")

	const hint = "hint:"
	before := c.captureState()
	for _, tc := range []struct {
		name   string
		args   string
		status int
		want   []string // expected on stderr: the location, the problem and the hint
	}{
		{"broken .dsl, check", "check broken.dsl", clibase.ExitUsage, []string{"broken.dsl:6:42: error[E104]", hint}},
		{"broken .dsl, run", "run broken.dsl", clibase.ExitUsage, []string{"broken.dsl:6:42: error[E104]", hint}},
		{"broken .dsl, fmt", "fmt broken.dsl", clibase.ExitUsage, []string{"broken.dsl:6:42: error[E104]", hint}},
		{"broken .dsl, plan", "plan broken.dsl", clibase.ExitUsage, []string{"broken.dsl:6:42: error[E104]", hint}},
		{"broken .dsl, test", "test broken.dsl", clibase.ExitUsage, []string{"broken.dsl:6:42: error[E104]", hint}},
		{"broken .dsl, build", "build broken.dsl", clibase.ExitUsage, []string{"broken.dsl:6:42: error[E104]", hint}},
		{"broken .dsl, run --local", "run --local broken.dsl", clibase.ExitUsage, []string{"broken.dsl:6:42: error[E104]", hint}},
		{"unknown step in Go", "run nostep.dsl", clibase.ExitUsage, []string{"nostep.dsl:9:12: error[", "Sieve", hint}},
		{"unknown built-in step", "run nobuiltin.dsl", clibase.ExitUsage, []string{"nobuiltin.dsl:9:12: error[", `"filter"`, hint}},
		{"mismatched edge", "run edge.dsl", clibase.ExitUsage, []string{"edge.dsl:9:12: error[E204]", `"b"`, hint}},
		{"missing contract", "run contract.dsl", clibase.ExitUsage, []string{"contract.dsl:6:64: error[E212]", "Rwo", "Row", hint}},
		{"no contract", "run none.dsl", clibase.ExitUsage, []string{"none.dsl:6:5: error[", "contract", hint}},
		{"uncovered failure path", "run exit.dsl", clibase.ExitUsage, []string{"exit.dsl:6:5: error[", "@dlq", hint}},
		{"unknown key", "run key.dsl", clibase.ExitUsage, []string{"key.dsl:12:31: error[E111]", "name", hint}},

		{"unknown flag", "run --hurd analytics count.dsl", clibase.ExitUsage, []string{"--hurd", hint}},
		{"unknown command", "rnu count.dsl", clibase.ExitUsage, []string{"rnu", hint}},
		{"unknown verb", "herd pit analytics", clibase.ExitUsage, []string{"pit", hint}},
		{"missing argument", "run", clibase.ExitUsage, []string{"one FILE.dsl, FILE.bundle or DIR", hint}},
		{"size with a wrong unit", "herd put other --memory 1GB", clibase.ExitUsage, []string{"--memory", "1GB", hint}},
		{"negative number", "herd put other --cpu -1", clibase.ExitUsage, []string{"cpu", hint}},
		{"bad name", "herd put Other_1", clibase.ExitUsage, []string{"herd.name", hint}},
		{"unknown output format", "ps -o xml", clibase.ExitUsage, []string{"--output", "xml", hint}},
		{"unknown output format on a write", "herd put other -o xml", clibase.ExitUsage, []string{"--output", "xml", hint}},
		{"parameter without a value", "run count.dsl --param x", clibase.ExitUsage, []string{"--param", `"x"`, hint}},
		{"unknown parameter", "run count.dsl --param x=1", clibase.ExitUsage, []string{"--param", "x", hint}},
		{"unknown source", "run count.dsl --input other=in.jsonl", clibase.ExitUsage, []string{"--input", "other", hint}},
		{"several files for a single-file source", "run count.dsl --input in=*.jsonl", clibase.ExitUsage, []string{"--input", "matches several", hint}},
		{"missing input", "run missing.dsl", clibase.ExitNotFound, []string{"nowhere.jsonl", "--input", hint}},
		{"missing pipeline", "run nowhere.dsl", clibase.ExitNotFound, []string{"nowhere.dsl", hint}},
		{"unknown scenario", "run count.dsl --scenario x", clibase.ExitNotFound, []string{"--scenario", hint}},
		{"request id too short", "run count.dsl --request-id x", clibase.ExitUsage, []string{"request", hint}},
		{"bad address", "herd list --address nowhere.invalid:1", clibase.ExitUnavailable, []string{"nowhere.invalid", hint}},
		{"unknown context", "herd list --context other", clibase.ExitNotFound, []string{"--context", hint}},

		{"truncated bundle", "run short.bundle", exitFailed, []string{"short.bundle", hint}},
		{"damaged bundle", "run bits.bundle", exitFailed, []string{"bits.bundle", hint}},
		{"not a bundle", "run text.bundle", exitFailed, []string{"text.bundle", hint}},

		{"unknown herd", "run herdless.dsl --herd nope", clibase.ExitNotFound, []string{"herd", `"nope"`, hint}},
		{"unknown @herd", "run absent.dsl", clibase.ExitNotFound, []string{"herd", `"analytcis"`, hint}},
		{"no herd", "run herdless.dsl", clibase.ExitUsage, []string{"--herd", hint}},
		{"herd differs from the bundle's", "run good.bundle --herd nope", clibase.ExitUsage, []string{"herd", hint}},
		{"unknown herd of a secret", "secret list --herd nope", clibase.ExitNotFound, []string{"herd", `"nope"`, hint}},
		{"unknown herd of a key", "apikey create --herd nope", clibase.ExitNotFound, []string{"herd", `"nope"`, hint}},
		{"exceeded quota", "run large.dsl", clibase.ExitExhausted, []string{"herd", "memory 2.1Gi", "1Gi", "@requires", hint}},

		{"flag that is not UTF-8", "node drain n1 --reason caf\xe9", clibase.ExitUsage, []string{`--reason: "caf\xe9" is not valid UTF-8`, hint}},
		{"argument that is not UTF-8", "stop caf\xe9", clibase.ExitUsage, []string{`argument 1: "caf\xe9" is not valid UTF-8`, hint}},
		{"unknown run", "stop nope", clibase.ExitNotFound, []string{"nope", hint}},
		{"lineage of an unknown run", "lineage nope", clibase.ExitNotFound, []string{`run "nope" has no lineage`, hint}},
		{"unknown run state", "ps --state done", clibase.ExitUsage, []string{"--state", "done", "succeeded", hint}},
		{"token lifetime too long", "token create --node n2 --ttl 2h", clibase.ExitUsage, []string{"--ttl", "15m", hint}},
		{"delete an unknown herd", "herd delete nope", clibase.ExitNotFound, []string{`delete herd: herd: herd "nope" not found`, hint}},
		{"unknown node", "node drain n9 --reason x", clibase.ExitNotFound, []string{"n9", hint}},
		{"install without a disk", "install n2", clibase.ExitUsage, []string{"--disk", hint}},
		{"install on a partition", "install n2 --disk part:x", clibase.ExitUsage, []string{"--disk", "path:/dev/sda", hint}},
		{"install on a path that is not a disk", "install n2 --disk /etc/passwd", clibase.ExitUsage, []string{"--disk", hint}},
		{"install with a disk name that is too long", "install n2 --disk /dev/" + strings.Repeat("a", 600), clibase.ExitUsage, []string{"--disk", "only 512 are available", hint}},
		{"install with a token lifetime that is too long", "install n2 --disk /dev/sda --ttl 2h", clibase.ExitUsage, []string{"--ttl", hint}},
		{"install with an unknown role", "install n2 --disk /dev/sda --role boss", clibase.ExitUsage, []string{"role", hint}},
		{"unknown role", "token create --node n2 --role boss", clibase.ExitUsage, []string{"role", hint}},
		{"unknown output", "artifact get nope/out", clibase.ExitNotFound, []string{"nope", hint}},
		{"bundle of an unknown run", "artifact get nope --bundle -o got.bundle", clibase.ExitNotFound, []string{"nope", hint}},
		{"--bundle with a sink", "artifact get nope/out --bundle", clibase.ExitUsage, []string{"nope/out", "--bundle", hint}},
		{"--bundle with --open", "artifact get nope --bundle --open", clibase.ExitUsage, []string{"--open", hint}},
		{"not a backup", "cluster restore text.bundle --yes", exitFailed, []string{"text.bundle", hint}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := *c
			c.t = t
			out, stderr, status := c.run(strings.Fields(tc.args)...)
			t.Logf("runink %s\n%s%s", tc.args, out, stderr)
			if status != tc.status {
				t.Errorf("exit status %d, want %d", status, tc.status)
			}
			for _, w := range tc.want {
				if !strings.Contains(stderr, w) {
					t.Errorf("stderr does not contain %q", w)
				}
			}
			before = c.checkUnchanged(before)
		})
	}

	// The CLI never sends the following requests, but another API client might.
	api := c.client()
	content := []byte("some bytes, more than were sent")
	sum := sha256.Sum256(content)
	digest := "sha256:" + hex.EncodeToString(sum[:])
	t.Run("wrong digest", func(t *testing.T) {
		c := *c
		c.t = t
		wrongSum := sha256.Sum256([]byte("other bytes"))
		err := upload(t, api, &v1.UploadBlobRequest{Herd: "analytics", Digest: "sha256:" + hex.EncodeToString(wrongSum[:]), Size: int64(len(content)), Data: content})
		checkRejected(t, err, errs.Corrupt, "digest", digest)
		before = c.checkUnchanged(before)
	})
	t.Run("malformed digest", func(t *testing.T) {
		c := *c
		c.t = t
		err := upload(t, api, &v1.UploadBlobRequest{Herd: "analytics", Digest: "sha256:../../x", Size: 1, Data: []byte("x")})
		checkRejected(t, err, errs.Invalid, "digest", "sha256:")
		before = c.checkUnchanged(before)
	})
	t.Run("more bytes than declared", func(t *testing.T) {
		c := *c
		c.t = t
		err := upload(t, api, &v1.UploadBlobRequest{Herd: "analytics", Digest: digest, Size: 4, Data: content})
		checkRejected(t, err, errs.Invalid, "size", "4 bytes")
		before = c.checkUnchanged(before)
	})
	t.Run("truncated upload", func(t *testing.T) {
		c := *c
		c.t = t
		err := upload(t, api, &v1.UploadBlobRequest{Herd: "analytics", Digest: digest, Size: int64(len(content)), Data: content[:10]})
		checkRejected(t, err, errs.Invalid, "size", "10 of 31 bytes")
		// The server keeps the received bytes so that the upload can resume, but they do not count as a blob.
		partialFile := filepath.Join(c.statePath("blobs"), "partial", digest[len("sha256:"):]+".analytics")
		if b, err := os.ReadFile(partialFile); err != nil || string(b) != string(content[:10]) {
			t.Errorf("partial upload = %q, %v; want %q", b, err, content[:10])
		}
		submit := &v1.SubmitRunRequest{RequestId: "a truncated bundle", Herd: "analytics", BundleDigest: digest}
		_, err = v1.NewRunServiceClient(api).Submit(t.Context(), submit)
		checkRejected(t, err, errs.NotFound, "bundle_digest", digest)
		if err := os.Remove(partialFile); err != nil {
			t.Fatal(err)
		}
		before = c.checkUnchanged(before)
	})
}

// upload sends one message and closes the stream.
func upload(t *testing.T, api *apiclient.Client, msg *v1.UploadBlobRequest) error {
	t.Helper()
	s, err := v1.NewArtifactServiceClient(api).Upload(t.Context())
	if err != nil {
		return err
	}
	if err := s.Send(msg); err != nil && !errors.Is(err, io.EOF) { // after EOF, CloseAndRecv returns the actual error
		return err
	}
	_, err = s.CloseAndRecv()
	return apiclient.FromStatus("Upload", err)
}

// checkRejected checks that err has the given kind and field, contains word, and has a hint.
func checkRejected(t *testing.T, err error, kind errs.Kind, field, word string) {
	t.Helper()
	t.Logf("%v\n%s", err, errs.HintOf(err))
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Kind != kind || e.Field != field || !strings.Contains(err.Error(), word) || errs.HintOf(err) == "" {
		t.Errorf("got %v with hint %q; want kind %s, field %s, text %q and a hint", err, errs.HintOf(err), kind, field, word)
	}
}

// TestControlNodeDiskFull fills a control node's state disk. Requests that need space must be rejected early and
// change nothing, reads must keep working, and the cluster must recover when space is freed.
//
//test:covers controlplane/artifacts controlplane/barn
func TestControlNodeDiskFull(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := startOnTmpfs(t, "600m")
	writeBadFiles(t, c.work)
	c.mustRun("herd", "put", "analytics", "--cpu", "2", "--memory", "1Gi")
	first := strings.TrimSpace(c.mustRun("run", "count.dsl"))

	// This input fits on the disk, but exceeds the space that blobs may use.
	if err := os.WriteFile(filepath.Join(c.work, "in.jsonl"), bytes.Repeat([]byte("{\"a\":3}\n"), 40<<17), 0o644); err != nil {
		t.Fatal(err)
	}
	filler := c.statePath("filler")
	fill := func(freeBytes int64) {
		t.Helper()
		var st unix.Statfs_t
		if err := unix.Statfs(c.statePath(""), &st); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(filler, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			t.Fatal(err)
		}
		if err := unix.Fallocate(int(f.Fd()), 0, info.Size(), int64(st.Bavail)*st.Bsize-freeBytes); err != nil {
			t.Fatal(err)
		}
	}

	fill(160 << 20) // blobs leave 128 MiB free, and tables leave 64 MiB
	before := c.captureState()
	_, stderr, status := c.run("run", "count.dsl")
	t.Log(stderr)
	if status != clibase.ExitExhausted || !strings.Contains(stderr, "this control node's blob disk") || !strings.Contains(stderr, "hint:") {
		t.Errorf("upload to a nearly full disk: status %d, want %d and an error about the blob disk\n%s", status, clibase.ExitExhausted, stderr)
	}
	c.checkUnchanged(before)
	c.mustRun("herd", "put", "other") // tables are small and still have space

	fill(40 << 20)
	before = c.captureState()
	deadline, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// The control node checks its free space once per second.
	for _, stderr, status = c.run("herd", "put", "more"); status == 0 && deadline.Err() == nil; _, stderr, status = c.run("herd", "put", "more") {
		before = c.captureState()
	}
	t.Log(stderr)
	if status != clibase.ExitExhausted || !strings.Contains(stderr, "disk") || !strings.Contains(stderr, "hint:") {
		t.Errorf("write to a full disk: status %d, want %d and an error about the disk\n%s", status, clibase.ExitExhausted, stderr)
	}
	for _, args := range [][]string{{"ps", first}, {"herd", "list"}, {"cluster", "status"}, {"audit"}} {
		c.mustRun(args...)
	}
	c.checkUnchanged(before)

	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	for _, stderr, status = c.run("herd", "put", "again"); status == clibase.ExitExhausted && deadline.Err() == nil; _, stderr, status = c.run("herd", "put", "again") {
	}
	if status != 0 {
		t.Fatalf("write after freeing space: status %d, want 0\n%s", status, stderr)
	}
	if second := strings.TrimSpace(c.mustRun("run", "count.dsl")); second == first || second == "" {
		t.Errorf("second run ID = %q, want a new ID", second)
	}
}
