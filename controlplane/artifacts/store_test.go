package artifacts

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"math"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"pgregory.net/rapid"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testenv"
	"github.com/runink/runink/tools/wait"
)

func digestOf(data string) string {
	sum := sha256.Sum256([]byte(data))
	return "sha256:" + hex.EncodeToString(sum[:])
}

func bytesOf(data string) Source {
	sent := false
	return func() ([]byte, error) {
		if sent {
			return nil, io.EOF
		}
		sent = true
		return []byte(data), nil
	}
}

// newSingleNodeStore returns the store of a cluster with one control node. The command "test.ref" adds a reference
// from a run to a blob.
func newSingleNodeStore(t *testing.T, change func(*Config)) (*Store, *barn.Barn) {
	t.Helper()
	reg := &barn.Registry{}
	Register(reg)
	reg.Handle("test.ref", 1, func(tx *barn.Tx, _ barn.Meta, digest []byte) ([]byte, error) {
		Ref(tx, string(digest), "run")
		return nil, nil
	})
	reg.Handle("test.unref", 1, func(tx *barn.Tx, _ barn.Meta, digest []byte) ([]byte, error) {
		Unref(tx, string(digest), "run")
		return nil, nil
	})
	reg.Handle("test.adopt", 1, func(tx *barn.Tx, m barn.Meta, data []byte) ([]byte, error) {
		return nil, Adopt(tx, m.Time, digestOf(string(data)), int64(len(data)), "h", "stream")
	}, barn.Unaudited())
	reg.Handle("test.drop", 1, func(tx *barn.Tx, _ barn.Meta, data []byte) ([]byte, error) {
		Unref(tx, digestOf(string(data)), "stream")
		return nil, Drop(tx, digestOf(string(data)))
	}, barn.Unaudited())
	_, trans := raft.NewInmemTransport("x")
	b, err := barn.Open(t.Context(), barn.Config{
		ID: "x", Dir: t.TempDir(), Registry: reg, SegmentSize: 1 << 20, TimeScale: 1, Transport: barn.Transport{Custom: trans},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := b.Bootstrap([]barn.Member{{ID: "x", Addr: "x"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.WaitLeadership(t.Context()); err != nil {
		t.Fatal(err)
	}
	cfg := Config{
		Dir: t.TempDir(), Node: "n1", Barn: b, Reserve: 1, Grace: time.Nanosecond,
		Members: func() []string { return []string{"n1"} },
		Peer: func(node string) (grpc.ClientConnInterface, error) {
			return nil, errs.E(errs.Unavailable, "test", "node %s does not answer", node)
		},
	}
	if change != nil {
		change(&cfg)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s, b
}

func TestCollectKeepsReferencedBlobs(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	s, b := newSingleNodeStore(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := b.RaiseStateVersion(ctx, barn.StateVersion); err != nil {
		t.Fatal(err)
	}
	checkUsage := func(want int64) {
		t.Helper()
		v, err := b.View(ctx, barn.Stale)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := StoredBytes(v); err != nil || got["h"] != want {
			t.Errorf("the herd stores %v, want %d: %v", got, want, err)
		}
	}
	for _, data := range []string{"kept", "garbage"} {
		if _, err := s.Upload(ctx, "p", "h", digestOf(data), int64(len(data)), 0, bytesOf(data)); err != nil {
			t.Fatal(err)
		}
	}
	done := make(chan error, 1) // start Run only after the uploads, because this test has no grace period
	go func() { done <- s.Run(ctx) }()
	defer func() { cancel(); <-done }()
	propose := func(kind string) {
		if _, err := b.Propose(ctx, barn.Command{Kind: kind, Version: 1, Payload: []byte(digestOf("kept")), Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
	}
	waitDeleted := func(data string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		wait.For(ctx, t, "the deletion of "+data, func() error {
			_, ok, err := s.LocalSize(digestOf(data))
			if err != nil {
				t.Fatal(err)
			}
			if ok {
				return errors.New("it is still on the disk")
			}
			return nil
		})
	}
	checkUsage(11)
	propose("test.ref")
	if err := s.CollectOnce(ctx); err != nil {
		t.Fatal(err)
	}
	waitDeleted("garbage")
	checkUsage(4)
	if _, ok, err := s.LocalSize(digestOf("kept")); !ok || err != nil {
		t.Fatalf("a referenced blob was collected: %v", err)
	}
	propose("test.unref")
	if err := s.CollectOnce(ctx); err != nil {
		t.Fatal(err)
	}
	waitDeleted("kept")
	checkUsage(0)
}

func TestForgetRechecksReferences(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	s, b := newSingleNodeStore(t, nil)
	if _, err := s.Upload(t.Context(), "p", "h", digestOf("x"), 1, 0, bytesOf("x")); err != nil {
		t.Fatal(err)
	}
	// Simulate a run that references x after the collector has selected it, but before the command is applied.
	if _, err := b.Propose(t.Context(), barn.Command{Kind: "test.ref", Version: 1, Payload: []byte(digestOf("x")), Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	for version, request := range map[uint16]any{
		1: forgetByTimeRequest{Digests: []string{digestOf("x")}, Before: time.Now().Add(time.Hour)},
		2: forgetRequest{Digests: []string{digestOf("x")}, Upto: math.MaxUint64},
	} {
		payload, err := json.Marshal(request)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.Propose(t.Context(), barn.Command{Kind: CmdForget, Version: version, Payload: payload, Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
		if !registered(t, b, "x") {
			t.Fatalf("version %d unregistered a referenced blob", version)
		}
	}
}

func registered(t *testing.T, b *barn.Barn, data string) bool {
	t.Helper()
	v, err := b.View(t.Context(), barn.Stale)
	if err != nil {
		t.Fatal(err)
	}
	_, ok, err := Lookup(v, digestOf(data))
	if err != nil {
		t.Fatal(err)
	}
	return ok
}

// Registrations carry timestamps from nodes whose clocks are wrong. New blobs must still be kept, and old ones
// collected.
func TestCollectIgnoresWallClocks(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	register := func(b *barn.Barn, data string, clock time.Duration) {
		t.Helper()
		payload, err := json.Marshal(registration{Digest: digestOf(data), Size: int64(len(data)), Herd: "h"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.Propose(t.Context(), barn.Command{Kind: CmdRegister, Version: 1, Payload: payload, Time: time.Now().Add(clock)}); err != nil {
			t.Fatal(err)
		}
	}
	t.Run("young", func(t *testing.T) {
		s, b := newSingleNodeStore(t, func(c *Config) { c.Grace = time.Hour })
		register(b, "by a slow clock", -100*time.Hour)
		if err := s.CollectOnce(t.Context()); err != nil {
			t.Fatal(err)
		}
		if !registered(t, b, "by a slow clock") {
			t.Error("a blob that was just registered was collected")
		}
	})
	t.Run("old", func(t *testing.T) {
		s, b := newSingleNodeStore(t, nil)
		register(b, "by a fast clock", 100*time.Hour)
		if err := s.CollectOnce(t.Context()); err != nil {
			t.Fatal(err)
		}
		if registered(t, b, "by a fast clock") {
			t.Error("a blob older than the grace period was kept")
		}
	})
	t.Run("version 1 in older logs", func(t *testing.T) {
		_, b := newSingleNodeStore(t, nil)
		register(b, "old", -2*time.Hour)
		register(b, "young", 0)
		payload, err := json.Marshal(forgetByTimeRequest{Digests: []string{digestOf("old"), digestOf("young")}, Before: time.Now().Add(-time.Hour)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.Propose(t.Context(), barn.Command{Kind: CmdForget, Version: 1, Payload: payload, Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
		if registered(t, b, "old") || !registered(t, b, "young") {
			t.Error("the behaviour of version 1 has changed")
		}
	})
	t.Run("registered again", func(t *testing.T) {
		s, b := newSingleNodeStore(t, nil)
		register(b, "x", 0)
		v, err := b.View(t.Context(), barn.Stale)
		if err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		s.ages.mark(v.Index(), begun)
		register(b, "x", -time.Hour)
		if v, err = b.View(t.Context(), barn.Stale); err != nil {
			t.Fatal(err)
		}
		if IsUnused(v, digestOf("x"), s.ages.newestOlderThan(begun.Add(time.Hour), time.Minute)) {
			t.Error("the blob's age was measured from its first registration")
		}
	})
}

// An index counts as old only if a mark at or above it is old.
func TestAges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var a indexAges
		begun, index := time.Now(), uint64(0)
		createdAt := map[uint64]time.Duration{} // the true creation time of each index
		now := time.Duration(0)
		for range rapid.IntRange(1, 50).Draw(t, "steps") {
			now += time.Duration(rapid.IntRange(0, 5).Draw(t, "passes")) * time.Minute
			for range rapid.IntRange(0, 3).Draw(t, "entries") {
				index++
				createdAt[index] = now
			}
			if rapid.Bool().Draw(t, "mark") {
				a.mark(index, begun.Add(now))
			}
			age := 10 * time.Minute
			if upto := a.newestOlderThan(begun.Add(now), age); upto > 0 && now-createdAt[upto] < age {
				t.Fatalf("at %s, entry %d (created at %s) counts as older than %s", now, upto, createdAt[upto], age)
			}
			if n := len(a.marks); n > 2 && now-a.marks[1].at.Sub(begun) >= age {
				t.Fatalf("%d marks were kept, and the second one, from %s, is obsolete at %s", n, a.marks[1].at.Sub(begun), now)
			}
		}
		a.mark(index, begun.Add(now))
		if got := a.newestOlderThan(begun.Add(now+time.Hour), time.Hour); got != index {
			t.Fatalf("an hour later, only %d of %d entries count as an hour old", got, index)
		}
	})
}

func TestNoMajorityNoRegistration(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	s, b := newSingleNodeStore(t, func(c *Config) { c.Members = func() []string { return []string{"n1", "n2", "n3"} } })
	copies, err := s.Upload(t.Context(), "p", "h", digestOf("x"), 1, 0, bytesOf("x"))
	if !errors.Is(err, errs.Unavailable) || copies != 1 {
		t.Fatalf("Upload = %d copies, %v; want 1, Unavailable", copies, err)
	}
	v, err := b.View(t.Context(), barn.Stale)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok, err := Lookup(v, digestOf("x")); ok || err != nil {
		t.Fatalf("the blob was registered without a majority: %v", err)
	}
	if err := s.EnsureDurable(t.Context(), digestOf("nowhere")); !errors.Is(err, errs.Unavailable) {
		t.Errorf("blob that an unreachable node may have: got %v, want Unavailable", err)
	}
}

func TestFullDisk(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	s, _ := newSingleNodeStore(t, func(c *Config) { c.Reserve = 1 << 62 })
	_, err := s.Upload(t.Context(), "p", "h", digestOf("x"), 1, 0, bytesOf("x"))
	if !errors.Is(err, errs.Exhausted) || errs.HintOf(err) == "" {
		t.Fatalf("Upload error = %v, want Exhausted with a hint", err)
	}
	entries, err := os.ReadDir(s.cfg.Dir + "/partial")
	if err != nil || len(entries) != 0 {
		t.Fatalf("partial files were left behind: %v, %v", entries, err)
	}
}

func archive(t testing.TB, name, content string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o444, Size: int64(len(content))}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(w, content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

const goodPlan = `{"version":1,"name":"p","herd":"h","source":"p.dsl","schemas":{},"blocks":[{"name":"in","kind":"source","uri":"file://x"}],"slices":[{"name":"s","blocks":["in"],"requires":{},"region":0}],"regions":[{"id":0,"slices":["s"]}]}`

func TestReadPlan(t *testing.T) {
	good := archive(t, "plan.json", goodPlan)
	if p, _, err := ReadPlan(bytes.NewReader(good)); err != nil || p.Name != "p" {
		t.Fatalf("ReadPlan = %v, %v; want plan p", p, err)
	}
	for name, data := range map[string][]byte{
		"nothing": nil, "no tar": []byte("hello"), "truncated": good[:600],
		"another file": archive(t, "other", goodPlan), "no JSON": archive(t, "plan.json", "{"),
		"an invalid plan":  archive(t, "plan.json", `{"version":1,"slices":[{"name":"S!"}]}`),
		"a newer version":  archive(t, "plan.json", `{"version":99}`),
		"region elsewhere": archive(t, "plan.json", `{"version":1,"slices":[{"name":"s","region":7}],"regions":[{"id":0,"slices":["s"]}]}`),
	} {
		if _, _, err := ReadPlan(bytes.NewReader(data)); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v, want Invalid", name, err)
		}
	}
}

func FuzzReadPlan(f *testing.F) {
	f.Add(archive(f, "plan.json", goodPlan))
	f.Add(archive(f, "plan.json", "{}"))
	f.Add([]byte("hello"))
	f.Fuzz(func(t *testing.T, data []byte) {
		p, _, err := ReadPlan(bytes.NewReader(data))
		if (p == nil) == (err == nil) {
			t.Fatal("want exactly one of a plan and an error")
		}
		if p != nil && p.Version > plan.Version {
			t.Fatal("a plan with a newer version was accepted")
		}
	})
}

func TestConcurrentUploadsOfSameBlob(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	s, _ := newSingleNodeStore(t, nil)
	for _, data := range []string{"", "same"} {
		var g errgroup.Group
		for range 8 {
			g.Go(func() error {
				_, err := s.Upload(t.Context(), "p", "h", digestOf(data), int64(len(data)), 0, bytesOf(data))
				return err
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		f, err := s.Open(t.Context(), digestOf(data))
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(f)
		f.Close()
		if err != nil || string(got) != data {
			t.Fatalf("blob content = %q, %v; want %q", got, err, data)
		}
	}
}

// Another upload of the same blob can take over from an idle upload, which then cannot corrupt the file. An active
// upload is not taken over.
func TestIdleUploadIsTakenOver(t *testing.T) {
	d, err := openDisk(t.TempDir(), func() uint64 { return 0 })
	if err != nil {
		t.Fatal(err)
	}
	const text = "the same bytes from two clients"
	data, digest := []byte(text), digestOf(text)
	first, err := d.create(t.Context(), digest, "", int64(len(data)), 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.Write(data[:4]); err != nil {
		t.Fatal(err)
	}
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := d.create(short, digest, "", int64(len(data)), 0); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("while the first upload is active: got %v, want DeadlineExceeded", err)
	}
	d.idleTimeout = time.Millisecond
	second, err := d.create(t.Context(), digest, "", int64(len(data)), 4)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.Write(data[4:]); !errors.Is(err, errs.Conflict) {
		t.Errorf("write by the first upload after the takeover: got %v, want Conflict", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := second.Write(data[4:]); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(second.commit(), second.Close()); err != nil {
		t.Fatal(err)
	}
	if n, ok, err := d.size(digest); err != nil || !ok || n != int64(len(data)) {
		t.Errorf("size = %d, %t, %v; want %d, true, nil", n, ok, err, len(data))
	}
}
