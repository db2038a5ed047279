package apiserver

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// checkpoints is a cluster with commands that adopt and drop blobs, as checkpoints do.
type checkpoints struct {
	*testCluster
	hosts sync.Map // by node
}

func newCheckpoints(t *testing.T) *checkpoints {
	c := &checkpoints{testCluster: newTestCluster(t)}
	c.tuneBlobs = func(cfg *artifacts.Config) { cfg.Passing = time.Second }
	c.onStart(func(h *service.Host) { c.hosts.Store(h.Node, h) })
	c.withCommands(func(reg *barn.Registry) {
		reg.Handle("test.adopt", 1, func(tx *barn.Tx, m barn.Meta, data []byte) ([]byte, error) {
			return nil, artifacts.Adopt(tx, m.Time, blobDigest(string(data)), int64(len(data)), "analytics", "stream")
		})
		reg.Handle("test.drop", 1, func(tx *barn.Tx, _ barn.Meta, data []byte) ([]byte, error) {
			artifacts.Unref(tx, blobDigest(string(data)), "stream")
			return nil, artifacts.Drop(tx, blobDigest(string(data)))
		})
	})
	return c
}

func blobDigest(data string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(data))) }

func (c *checkpoints) host(node string) *service.Host {
	h, _ := c.hosts.Load(node)
	return h.(*service.Host)
}

func (c *checkpoints) do(kind, data string) {
	c.t.Helper()
	c.eventually(kind, func() error {
		return c.host(c.leader().name).ProposeEncoded(c.ctx(), "test", "test."+kind, []byte(data), "", nil)
	})
}

// copies waits until so many control nodes have a file of a blob.
func (c *checkpoints) copies(data string, want int) {
	c.t.Helper()
	c.eventually("copies of "+data, func() error {
		got := 0
		for _, h := range c.hosts.Range {
			if _, ok, err := h.(*service.Host).Blobs.Held(blobDigest(data)); err != nil {
				return err
			} else if ok {
				got++
			}
		}
		if got != want {
			return fmt.Errorf("%d, want %d", got, want)
		}
		return nil
	})
}

func passing(data string) *v1.UploadBlobRequest {
	return &v1.UploadBlobRequest{Digest: blobDigest(data), Size: int64(len(data)), Herd: "analytics", Data: []byte(data), Passing: true}
}

func TestBlobsOfCheckpoints(t *testing.T) {
	c := newCheckpoints(t)
	c.three()
	c.herd("analytics", nil)
	node := c.asNode(c.joinWorker("w1").NodeDir)
	if err := sendBlob(c.ctx(), c.operator(), passing("x")); !errors.Is(err, errs.Denied) {
		t.Errorf("by an operator: %v", err)
	}
	store := func(data string) {
		t.Helper()
		if err := sendBlob(c.ctx(), node, passing(data)); err != nil {
			t.Fatal(err)
		}
	}
	store("state")
	c.do("adopt", "state")
	store("state") // in case that a slow machine adopted it too late
	c.copies("state", 3)
	if st, err := v1.NewArtifactServiceClient(node).Stat(c.ctx(), &v1.StatBlobRequest{Digest: blobDigest("state"), Herd: "analytics"}); err != nil || st.Complete {
		t.Errorf("an ordinary upload would rely on a blob that may be dropped: %v, %v", st, err)
	}

	ctx, end := context.WithCancel(c.ctx())
	defer end()
	backup, err := v1.NewClusterServiceClient(c.operator()).Snapshot(ctx, &v1.SnapshotRequest{HoldArtifacts: true})
	for m := (*v1.SnapshotChunk)(nil); err == nil && !m.GetLast(); {
		m, err = backup.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.do("drop", "state")
	store("never adopted")
	c.copies("never adopted", 0)
	c.copies("state", 1)
	if err := first(v1.NewArtifactServiceClient(c.operator(c.follower().addr)).Download(c.ctx(), &v1.DownloadBlobRequest{Digest: blobDigest("state")})); err != nil {
		t.Errorf("a blob of the backup: %v", err)
	}
	end()
	c.copies("state", 0)
	if records := c.audit(artifacts.CmdRegister); len(records) > 0 {
		t.Errorf("the audit log has %v", records)
	}
}
