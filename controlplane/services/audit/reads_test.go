package audit_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func list(c *inprocess.Cluster, req *v1.ListAuditRequest) *v1.ListAuditResponse {
	c.T.Helper()
	page, err := v1.NewAuditServiceClient(c.Operator()).List(c.Context(), req)
	if err != nil {
		c.T.Fatal(err)
	}
	return page
}

func TestReadsOnEveryControlNodeAreAudited(t *testing.T) {
	t.Parallel()
	c := inprocess.ThreeNodes(t)
	c.PutHerd("analytics", &v1.Resources{MilliCpu: 1500})
	backup := c.Snapshot()
	digest, err := inprocess.Upload(c.Context(), c.Operator(), "analytics", []byte("rows"))
	if err != nil {
		t.Fatal(err)
	}
	began := timestamppb.Now()
	for _, n := range c.Nodes {
		c.Eventually("the blob's record on "+n.Name, func() error {
			blob, err := v1.NewArtifactServiceClient(c.Operator(n.Addr)).Stat(c.Context(), &v1.StatBlobRequest{Digest: digest})
			if err == nil && !blob.Complete {
				return errors.New("the blob is not complete yet")
			}
			return err
		})
		if _, err := c.Download(digest, n.Addr); err != nil {
			t.Fatal(err)
		}
	}
	var reads []*v1.AuditEntry
	c.Eventually("a batch from each node", func() error {
		if reads = list(c, &v1.ListAuditRequest{Action: "read.", Object: digest}).Entries; len(reads) != len(c.Nodes) {
			return fmt.Errorf("the reads are %v", reads)
		}
		return nil
	})
	for i, e := range reads {
		if e.Action != "read.artifact" || e.Principal != "operator:alice" || e.Detail["herd"] != "analytics" || e.Detail["batch"] != fmt.Sprint(i+1) {
			t.Errorf("read %d is %v", i+1, e)
		}
	}

	c.Restore(backup)
	for name, x := range map[string]struct {
		req  *v1.ListAuditRequest
		want int
	}{
		"person and time":  {&v1.ListAuditRequest{Action: "read.artifact", Principal: "alice", Since: began, NewestFirst: true}, 3},
		"another person":   {&v1.ListAuditRequest{Principal: "bob"}, 0},
		"before the reads": {&v1.ListAuditRequest{Object: digest, Until: began}, 1}, // the upload, which the backup lacks
		"the quota":        {&v1.ListAuditRequest{Object: "cpu 1.5"}, 1},
		"the restore":      {&v1.ListAuditRequest{Action: "identity.restored", After: reads[2].Index}, 1},
	} {
		if got := list(c, x.req).Entries; len(got) != x.want {
			t.Errorf("%s: got %v, want %d entries", name, got, x.want)
		}
	}
}

func TestRetentionIsBoundedAndReported(t *testing.T) {
	t.Parallel()
	c := inprocess.New(t)
	hosts := c.TrackHosts()
	c.Bootstrap()
	h := hosts.WaitLeader(c)
	i := slices.IndexFunc(h.Servers, func(s any) bool { _, ok := s.(v1.AuditServiceServer); return ok })
	store := func(herd string, reads int) {
		t.Helper()
		req := &v1.RecordReadsRequest{RequestId: rand.Text(), Herd: herd, Reads: slices.Repeat([]*v1.DataRead{{Kind: "table"}}, reads)}
		if _, err := h.Servers[i].(v1.AuditServiceServer).RecordReads(c.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	oldestOf := func(herd string) (*v1.AuditEntry, uint64) {
		page := list(c, &v1.ListAuditRequest{Action: "read.", Object: herd, Limit: 1})
		return page.Entries[0], page.RemovedTo
	}
	store("quiet", 1)
	for range 50 {
		store("busy", 1000)
	}
	first, removedTo := oldestOf("busy")
	if first.Detail["batch"] != "1" || removedTo != 0 {
		t.Errorf("at the limit, the oldest read is %v, and entries up to %d are removed", first, removedTo)
	}
	store("busy", 1)
	quiet, _ := oldestOf("quiet")
	if oldest, removedTo := oldestOf("busy"); oldest.Detail["batch"] != "2" || removedTo != first.Index || quiet.Index > removedTo {
		t.Errorf("over the limit, the oldest reads are %v and %v, and entries up to %d are removed", quiet, oldest, removedTo)
	}
}
