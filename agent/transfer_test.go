package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// corruptStore holds a corrupt partial upload.
type corruptStore struct {
	grpc.ClientConnInterface
	uploaded     int64
	startOffsets []int64 // start offsets of the uploads
}

func (d *corruptStore) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	resp.(*apiv1.StatBlobResponse).Uploaded = d.uploaded
	return nil
}

func (d *corruptStore) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return &corruptUpload{store: d}, nil
}

type corruptUpload struct {
	grpc.ClientStream
	store *corruptStore
	head  *apiv1.UploadBlobRequest
}

func (u *corruptUpload) CloseSend() error { return nil }
func (u *corruptUpload) SendMsg(m any) error {
	if u.head == nil {
		u.head = m.(*apiv1.UploadBlobRequest)
		u.store.startOffsets = append(u.store.startOffsets, u.head.Offset)
	}
	return nil
}

func (u *corruptUpload) RecvMsg(any) error {
	if u.head.Offset > 0 {
		return errs.E(errs.Corrupt, "store blob", "the content has another digest")
	}
	return nil
}

// A control node that lost power may hold a corrupt partial upload. The output itself is intact, so it is resent
// from the first byte.
func TestUploadRestartsAfterCorruptPartialUpload(t *testing.T) {
	data := []byte("rows and rows")
	a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
	api := &corruptStore{uploaded: 4}
	a.cfg.API = api
	att := a.newAttempt("r/s@1", t.TempDir())
	if err := os.WriteFile(workload.StagingPath(att.dir, 0), data, 0o600); err != nil {
		t.Fatal(err)
	}
	part := slicechan.Part{Block: "out", Bytes: int64(len(data)), Digest: digestOf(data)}
	if err := att.upload(t.Context(), "h", 0, part); err != nil {
		t.Fatal(err)
	}
	if len(api.startOffsets) != 2 || api.startOffsets[0] != 4 || api.startOffsets[1] != 0 {
		t.Fatalf("upload start offsets = %v, want [4 0]", api.startOffsets)
	}
}

// completeStore reports every blob as complete, and counts the requests.
type completeStore struct {
	grpc.ClientConnInterface
	statCalls int
}

func (h *completeStore) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	h.statCalls++
	resp.(*apiv1.StatBlobResponse).Complete = true
	return nil
}

// The agent skips Stat for a blob that the control plane recently had. A later epoch always calls Stat, because
// garbage collection of the blob may be why the previous attempt failed.
func TestKnownBlobsSkipStat(t *testing.T) {
	a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
	synctest.Test(t, func(t *testing.T) {
		api := &completeStore{}
		a.cfg.API = api
		for _, c := range []struct {
			name, id, herd, data string
			delay                time.Duration
			wantStatCalls        int
		}{
			{"first upload", "r/s@1", "h", "rows", 0, 1},
			{"same blob, another slice", "r/t@1", "h", "rows", 0, 0},
			{"same blob, another herd", "q/s@1", "i", "rows", 0, 1},
			{"another blob", "r/s@1", "h", "other rows", 0, 1},
			{"same blob, later epoch", "r/s@2", "h", "rows", 0, 1},
			{"after the TTL", "r/u@1", "h", "rows", knownBlobTTL, 1},
		} {
			time.Sleep(c.delay)
			api.statCalls = 0
			att := a.newAttempt(c.id, t.TempDir())
			if err := os.WriteFile(workload.StagingPath(att.dir, 0), []byte(c.data), 0o600); err != nil {
				t.Fatal(err)
			}
			part := slicechan.Part{Block: "out", Bytes: int64(len(c.data)), Digest: digestOf([]byte(c.data))}
			if err := att.upload(t.Context(), c.herd, 0, part); err != nil {
				t.Fatal(err)
			}
			if api.statCalls != c.wantStatCalls {
				t.Errorf("%s: %d Stat calls, want %d", c.name, api.statCalls, c.wantStatCalls)
			}
		}
	})
}

// fullStore is full on the first upload and unavailable on the second.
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

func TestTemporaryBlobWaitsForSpace(t *testing.T) {
	a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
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
	stalls := 0
	if err := a.blobs.PutTemporary(t.Context(), a.cfg.Log, "h", f, digestOf([]byte("state")), 5, func(error) { stalls++ }); err != nil {
		t.Fatal(err)
	}
	if stalls != 2 || len(api.got) != 3 || !api.got[2].Passing || string(api.got[2].Data) != "state" {
		t.Errorf("got %d onStall calls and uploads %v, want 2 calls and 3 uploads", stalls, api.got)
	}
}

func digestOf(b []byte) string {
	h := sha256.Sum256(b)
	return "sha256:" + hex.EncodeToString(h[:])
}
