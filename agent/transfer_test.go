package agent

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// damagedStore has the beginning of an upload, and it is not what was sent.
type damagedStore struct {
	grpc.ClientConnInterface
	uploaded int64
	heads    []int64 // offsets of the uploads
}

func (d *damagedStore) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	resp.(*apiv1.StatBlobResponse).Uploaded = d.uploaded
	return nil
}

func (d *damagedStore) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return &damagedUpload{store: d}, nil
}

type damagedUpload struct {
	grpc.ClientStream
	store *damagedStore
	head  *apiv1.UploadBlobRequest
}

func (u *damagedUpload) CloseSend() error { return nil }
func (u *damagedUpload) SendMsg(m any) error {
	if u.head == nil {
		u.head = m.(*apiv1.UploadBlobRequest)
		u.store.heads = append(u.store.heads, u.head.Offset)
	}
	return nil
}

func (u *damagedUpload) RecvMsg(any) error {
	if u.head.Offset > 0 {
		return errs.E(errs.Corrupt, "store blob", "the content has another digest")
	}
	return nil
}

// A control node that lost power may hold a damaged beginning of an output. The output is
// good, so it is sent again from its first byte.
func TestUploadStartsAgainOnADamagedBeginning(t *testing.T) {
	data := []byte("rows and rows")
	a := testAgent(t, scripted{}.listen(t), quietNet{})
	api := &damagedStore{uploaded: 4}
	a.cfg.API = api
	at := a.newAttempt("r/s@1", t.TempDir())
	if err := os.WriteFile(at.staging(0), data, 0o600); err != nil {
		t.Fatal(err)
	}
	part := slicechan.Part{Block: "out", Bytes: int64(len(data)), Digest: digestOf(data)}
	if err := at.upload(t.Context(), "h", 0, part); err != nil {
		t.Fatal(err)
	}
	if len(api.heads) != 2 || api.heads[0] != 4 || api.heads[1] != 0 {
		t.Fatalf("uploads began at %v", api.heads)
	}
}

// holdingStore holds every blob, and counts how often it is asked.
type holdingStore struct {
	grpc.ClientConnInterface
	asked int
}

func (h *holdingStore) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	h.asked++
	resp.(*apiv1.StatBlobResponse).Complete = true
	return nil
}

// A blob that the control plane was seen to hold is not asked for again, for a while. An attempt
// that follows another asks: that one may have ended because the blob was collected meanwhile.
func TestBlobsHeldAreNotAskedForAgain(t *testing.T) {
	a := testAgent(t, scripted{}.listen(t), quietNet{})
	synctest.Test(t, func(t *testing.T) {
		api := &holdingStore{}
		a.cfg.API = api
		for _, c := range []struct {
			name, id, herd, data string
			later                time.Duration
			asks                 int
		}{
			{"the first", "r/s@1", "h", "rows", 0, 1},
			{"the same of another slice", "r/t@1", "h", "rows", 0, 0},
			{"of another herd", "q/s@1", "i", "rows", 0, 1},
			{"another", "r/s@1", "h", "other rows", 0, 1},
			{"the same of a later attempt", "r/s@2", "h", "rows", 0, 1},
			{"after a while", "r/u@1", "h", "rows", heldFor, 1},
		} {
			time.Sleep(c.later)
			api.asked = 0
			at := a.newAttempt(c.id, t.TempDir())
			if err := os.WriteFile(at.staging(0), []byte(c.data), 0o600); err != nil {
				t.Fatal(err)
			}
			part := slicechan.Part{Block: "out", Bytes: int64(len(c.data)), Digest: digestOf([]byte(c.data))}
			if err := at.upload(t.Context(), c.herd, 0, part); err != nil {
				t.Fatal(err)
			}
			if api.asked != c.asks {
				t.Errorf("%s: asked %d times, want %d", c.name, api.asked, c.asks)
			}
		}
	})
}

// No name of a plan is a path on the node. What a slice of the first release wrote is found by its
// block, where that is no path either.
func TestOutputsAreStagedByNumber(t *testing.T) {
	a := testAgent(t, scripted{}.listen(t), quietNet{})
	dir := t.TempDir()
	at := a.newAttempt("r/s@1", filepath.Join(dir, "attempt"))
	if err := os.MkdirAll(filepath.Join(at.dir, "out.x"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{at.staging(1): "new", filepath.Join(at.dir, "out.old"): "old", filepath.Join(dir, "secret"): "secret"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		output int
		block  string
		want   string
	}{{1, "../../secret", "new"}, {0, "old", "old"}, {0, "x/../../secret", ""}, {0, "none", ""}} {
		f, err := at.staged(c.output, c.block)
		if err != nil {
			if c.want != "" || !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s: %v", c.block, err)
			}
			continue
		}
		if got, err := io.ReadAll(f); err != nil || string(got) != c.want {
			t.Errorf("%s: %q, %v; want %q", c.block, got, err, c.want)
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
}

// fullStore is full at first, and then away.
type fullStore struct {
	grpc.ClientConnInterface
	grpc.ClientStream
	refusals int
	got      []*apiv1.UploadBlobRequest
}

func (s *fullStore) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return s, nil
}

func (s *fullStore) CloseSend() error { return nil }
func (s *fullStore) SendMsg(m any) error {
	s.got = append(s.got, m.(*apiv1.UploadBlobRequest))
	return nil
}

func (s *fullStore) RecvMsg(any) error {
	switch s.refusals--; s.refusals {
	case 1:
		return errs.E(errs.Exhausted, "store blob", "no room")
	case 0:
		return errs.E(errs.Unavailable, "store blob", "the store does not answer")
	}
	return nil
}

func TestPassingBlobWaitsForRoom(t *testing.T) {
	a := testAgent(t, scripted{}.listen(t), quietNet{})
	api := &fullStore{refusals: 2}
	a.cfg.API = api
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString("state"); err != nil {
		t.Fatal(err)
	}
	heard := 0
	if err := a.putPassing(t.Context(), a.cfg.Log, "h", f, digestOf([]byte("state")), 5, func(error) { heard++ }); err != nil {
		t.Fatal(err)
	}
	if heard != 2 || len(api.got) != 3 || !api.got[2].Passing || string(api.got[2].Data) != "state" {
		t.Errorf("heard of %d refusals, and sent %v", heard, api.got)
	}
}
