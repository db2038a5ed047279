package blobs_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func (c *s3Cluster) waitScratchObjects(want int) {
	c.T.Helper()
	c.Eventually("the number of scratch objects", func() error {
		all, err := filepath.Glob(c.s3.File(c.prefix + "scratch/*"))
		if err == nil && len(all) != want {
			err = fmt.Errorf("got %q, want %d", all, want)
		}
		return err
	})
}

func TestScratchObjectsEndWithTheirSlice(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newS3Cluster(t, 1)
	c.must(c.setStore(c.storeRequest))
	const quota = 1 << 20
	c.must(inprocess.ErrOf(v1.NewHerdServiceClient(c.Operator()).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "analytics", StoredQuota: quota}})))
	release := make(chan struct{})
	defer close(release)
	w := c.Worker("w1", inprocess.NewLiveSet())
	w.Work = inprocess.BlockUntil(release, inprocess.Success(map[string]string{"out": "result\n"}))
	w.Start()
	start := func() *v1.SliceKey {
		run := c.WaitRunning(c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id)
		return &v1.SliceKey{Run: run.Id, Slice: run.Regions[0].Slices[0].Name, Epoch: 1}
	}
	sign := func(key *v1.SliceKey, method string, object, size int64) (bucket.Request, error) {
		r, err := v1.NewArtifactServiceClient(w.API).SignScratch(c.Context(), &v1.SignScratchRequest{Key: key, Method: method, Object: object, Size: size})
		return bucket.Request{URL: r.GetUrl(), Headers: r.GetHeaders()}, err
	}
	client := &bucket.Client{}
	put := func(key *v1.SliceKey, object int64, text string) error {
		signed, err := sign(key, http.MethodPut, object, int64(len(text)))
		if err != nil {
			return err
		}
		return client.Put(c.Context(), signed, strings.NewReader(text), int64(len(text)))
	}

	first, second := start(), start()
	large := strings.Repeat("x", 2*quota/3)
	c.must(put(first, 1, large))
	c.must(put(second, 1, "0123456789"))
	c.must(inprocess.ErrOf(sign(first, http.MethodPut, 1, int64(len(large))))) // A retry needs no further quota.
	c.must(inprocess.ErrOf(sign(first, http.MethodPut, 1, 1)))                 // An upload that does not happen frees none.
	c.expectError(put(second, 2, large), errs.Exhausted, "quota", "--stored")
	c.expectError(put(&v1.SliceKey{Run: first.Run, Slice: first.Slice, Epoch: 2}, 1, "x"), errs.Denied, "not placed", "")
	c.waitScratchObjects(2)

	c.must(inprocess.ErrOf(c.Runs().Cancel(c.Context(), &v1.CancelRunRequest{RequestId: "cancel-first", Id: first.Run})))
	c.waitScratchObjects(1)
	c.must(put(second, 2, large))
	signed, err := sign(second, http.MethodDelete, 2, 0)
	c.must(err)
	c.must(client.Delete(c.Context(), signed))
	c.must(put(second, 3, large))

	leader := c.Leader()
	leader.Stop(t)
	c.StartNode(leader)
	c.Eventually("a signature from the new leader", func() (err error) {
		signed, err = sign(second, http.MethodGet, 1, 3)
		return err
	})
	content, err := client.GetRange(c.Context(), signed, 4, 3)
	c.must(err)
	defer content.Close()
	if got, err := io.ReadAll(content); string(got) != "456" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	c.must(inprocess.ErrOf(c.Runs().Cancel(c.Context(), &v1.CancelRunRequest{RequestId: "cancel-second", Id: second.Run})))
	c.waitScratchObjects(0)
}
