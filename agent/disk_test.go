package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/tools/testenv"
)

// When slices fill the disk, the slice that has written the most is killed, and its exit gives the reason. Its
// largest file is an unlinked scratch file.
func TestFullDiskKillsLargestSlice(t *testing.T) {
	killed := make(chan string, 10)
	a := testAgent(t, fakeKeeper{"kill": func(id string) any { killed <- id; return map[string]any{} }}.listen(t), fakeNetwork{})
	begin := func(id string, stagedMiB, scratchMiB int) *attempt {
		t.Helper()
		att := a.newAttempt(id, filepath.Join(a.cfg.Dir, "attempts", strings.ReplaceAll(id, "/", "%2F")))
		if err := os.MkdirAll(att.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(workload.StagingPath(att.dir, 0), make([]byte, stagedMiB<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := os.Create(filepath.Join(att.dir, "scratch"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		if err := os.Remove(f.Name()); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(make([]byte, scratchMiB<<20)); err != nil {
			t.Fatal(err)
		}
		a.attempts[id] = att
		return att
	}
	begin("r/small@1", 3, 0)
	large := begin("r/large@1", 2, 3)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	full := statedisk.Space{Size: 100 << 30, Free: statedisk.Reserve(100<<30) - 1}
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.watchDisk(ctx, func(string) (statedisk.Space, error) { return full, nil })
	}()
	if id := <-killed; id != large.id {
		t.Errorf("killed the wrong slice: %s", id)
	}
	cancel()
	<-done
	x := workload.ClassifyExit(&keeper.Exit{Reason: keeper.ReasonKilled, Code: -1}, nil, large.rec.Fail)
	if x.Reason != workload.ExitFailed || !strings.Contains(x.Message, "disk is full") || !strings.Contains(x.Message, "5 MiB") || x.Hint == "" {
		t.Errorf("exit = %+v, want a disk-full failure that mentions 5 MiB and has a hint", x)
	}
}

// An exited slice frees its disk space once its outputs are stored. No other slice is killed in the meantime, as
// long as enough of the reserve remains.
func TestFullDiskWaitsForOutputsToBeStored(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	free, checks := statedisk.Reserve(100<<30)-1, 0
	a := testAgent(t, fakeKeeper{"kill": func(id string) any {
		if id != "r/runs@1" || checks < 3 {
			t.Errorf("%s was killed after %d disk checks, want r/runs@1 after at least 3", id, checks)
		}
		cancel()
		return map[string]any{}
	}}.listen(t), fakeNetwork{})
	for id, size := range map[string]int{"r/runs@1": 2 << 20, "r/stores@1": 4 << 20} {
		att := a.newAttempt(id, filepath.Join(a.cfg.Dir, "attempts", strings.ReplaceAll(id, "/", "%2F")))
		if err := os.MkdirAll(att.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(workload.StagingPath(att.dir, 0), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
		a.attempts[id] = att
	}
	a.attempts["r/stores@1"].rec.Exit = &keeper.Exit{Reason: keeper.ReasonExited}
	a.watchDisk(ctx, func(string) (statedisk.Space, error) {
		if checks++; checks == 3 {
			free /= 3
		}
		return statedisk.Space{Size: 100 << 30, Free: free}, nil
	})
}

// Unused cache entries are evicted before any slice is killed.
func TestFullDiskEmptiesTheCacheFirst(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a := testAgent(t, fakeKeeper{"kill": func(id string) any {
		t.Errorf("%s was killed, want only a cache eviction", id)
		cancel()
		return map[string]any{}
	}}.listen(t), fakeNetwork{})
	unused := filepath.Join(a.cfg.Dir, "cache", "blobs", strings.Repeat("0", 64))
	if err := os.WriteFile(unused, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	att := a.newAttempt("r/s@1", filepath.Join(a.cfg.Dir, "attempts", "r%2Fs@1"))
	if err := os.MkdirAll(att.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(workload.StagingPath(att.dir, 0), make([]byte, 2<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	a.attempts[att.id] = att
	a.watchDisk(ctx, func(string) (statedisk.Space, error) {
		s := statedisk.Space{Size: 100 << 30, Free: statedisk.Reserve(100 << 30)}
		if _, err := os.Stat(unused); errors.Is(err, os.ErrNotExist) {
			s.Free += 1 << 20
			cancel()
		}
		return s, nil
	})
}

// Staging files are removed once they have been stored, or once it is clear that they never will be.
func TestStagingFilesAreRemoved(t *testing.T) {
	for _, c := range []struct {
		name string
		rec  workload.Record
	}{
		{"stored", workload.Record{Stored: true}},
		{"failed", workload.Record{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
			att := a.newAttempt("r/s@1", t.TempDir())
			att.rec = c.rec
			if err := att.save(); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{workload.StagingPath(att.dir, 0), workload.StagingPath(att.dir, 1)} {
				if err := os.WriteFile(name, []byte("rows"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			att.removeStaging(&apiv1.SliceAssignment{Outputs: []string{"a", "b"}})
			if got := namesIn(t, att.dir); len(got) != 1 || got[0] != recordFile {
				t.Errorf("remaining files = %q, want only the record", got)
			}
		})
	}
}

// blobServer responds to every download with a few bytes.
type blobServer struct{ grpc.ClientConnInterface }

func (blobServer) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return blobStream{ctx: ctx}, nil
}

type blobStream struct {
	grpc.ClientStream
	ctx context.Context
}

func (blobStream) SendMsg(any) error { return nil }
func (blobStream) CloseSend() error  { return nil }
func (blobStream) RecvMsg(m any) error {
	m.(*apiv1.DownloadBlobResponse).Data = []byte("rows")
	return nil
}

type fullDisk struct{ onWrite func() }

func (d fullDisk) Write([]byte) (int, error) {
	d.onWrite()
	return 0, errs.E(errs.Exhausted, "", "the node's disk is full")
}

// A download that is waiting for disk space tells its caller why.
func TestDownloadReportsFullDisk(t *testing.T) {
	a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
	a.cfg.API = blobServer{}
	ctx, cancel := context.WithCancel(t.Context())
	var stall error
	req := &apiv1.DownloadBlobRequest{Digest: "sha256:x"}
	if err := a.blobs.Fetch(ctx, a.cfg.Log, req, fullDisk{cancel}, func(err error) { stall = err }); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if got := fmt.Sprint(stall); !strings.Contains(got, "disk is full") {
		t.Errorf("onStall error = %q, want \"disk is full\"", got)
	}
}

func namesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
