package apiserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/servers"
)

// withS3 is a cluster beside an S3 server.
type withS3 struct {
	*checkpoints
	s3     *servers.S3
	full   atomic.Bool
	to     *v1.SetBlobStoreRequest
	folder string
}

func newWithS3(t *testing.T, nodes int) *withS3 {
	c := &withS3{s3: servers.StartS3(t)}
	c.s3.Bucket(t, "blobs")
	front := c.s3.Front(t, "127.0.0.1", func(w http.ResponseWriter, r *http.Request) bool { return c.full.Load() && servers.Full(w, r) })
	c.to = &v1.SetBlobStoreRequest{Uri: "s3://blobs/test", Endpoint: front, Credentials: c.s3.Key + ":" + c.s3.Secret}
	c.checkpoints = newCheckpoints(t)
	c.tuneBlobs = func(cfg *artifacts.Config) { cfg.Passing, cfg.MaxPut = time.Second, 1<<20 }
	if c.leases = quick; nodes == 3 {
		c.three()
	} else {
		c.bootstrap()
	}
	c.herd("analytics", nil)
	return c
}

func (c *withS3) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *withS3) api() v1.ArtifactServiceClient { return v1.NewArtifactServiceClient(c.operator()) }

func (c *withS3) set(req *v1.SetBlobStoreRequest) error {
	req.RequestId = apiclient.NewRequestID()
	st, err := c.api().SetStore(c.ctx(), req)
	if st.GetUri() != "" {
		c.folder = st.Uri
	}
	return err
}

func (c *withS3) until(what string, ok func(*v1.BlobStore) bool) {
	c.t.Helper()
	api := c.api()
	c.eventually(what, func() error {
		st, err := api.GetStore(c.ctx(), &v1.GetBlobStoreRequest{})
		if err == nil && !ok(st) {
			err = fmt.Errorf("%v", st)
		}
		return err
	})
}

func moved(st *v1.BlobStore) bool     { return st.Uri != "" && len(st.Backlogs) == 0 }
func movedBack(st *v1.BlobStore) bool { return st.Uri == "" }

func embedded() *v1.SetBlobStoreRequest { return &v1.SetBlobStoreRequest{Uri: "embedded"} }

func (c *withS3) put(data string) error {
	return second(upload(c.ctx(), c.operator(), "analytics", []byte(data)))
}

func (c *withS3) object(data string) string {
	return c.s3.File(c.folder + strings.TrimPrefix(blobDigest(data), "sha256:"))
}

func (c *withS3) deleted(data string) {
	c.t.Helper()
	c.eventually("deleted", func() error {
		if _, err := os.Stat(c.object(data)); !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("the object of %q is there: %w", data, err)
		}
		return nil
	})
}

func (c *withS3) reads(data string) {
	c.t.Helper()
	if got, err := c.download(blobDigest(data)); err != nil || got != data {
		c.t.Fatalf("%.20q reads as %.20q, %v", data, got, err)
	}
}

func (c *withS3) says(err error, kind errs.Kind, text, hint string) {
	c.t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) || !strings.Contains(errs.HintOf(err), hint) {
		c.t.Errorf("want %q and %q, got %v: %s", text, hint, err, errs.HintOf(err))
	}
}

// load uploads and reads blobs until stop is called, which returns them.
func (c *withS3) load(name string) (stop func() []string) {
	ctx, cancel := context.WithCancel(c.t.Context())
	api := c.operator()
	var all []string
	var g errgroup.Group
	g.Go(func() error {
		for ctx.Err() == nil {
			data := fmt.Sprint(name, len(all))
			_, err := upload(ctx, api, "analytics", []byte(data))
			if err == nil {
				all = append(all, data)
				err = first(v1.NewArtifactServiceClient(api).Download(ctx, &v1.DownloadBlobRequest{Digest: blobDigest(all[len(all)/2])}))
			}
			if errors.Is(err, errs.NotFound) || errors.Is(err, errs.Corrupt) {
				return err
			}
			time.Sleep(20 * time.Millisecond)
		}
		return nil
	})
	return func() []string {
		cancel()
		c.must(g.Wait())
		return all
	}
}

func TestMoveToS3AndBackUnderLoad(t *testing.T) {
	c := newWithS3(t, 3)
	all := []string{"", "small", "damaged on one node", strings.Repeat("in parts ", 700_000)}
	for _, data := range all {
		c.must(c.put(data))
		c.copies(data, 3)
	}
	f, _, err := c.host("n2").Blobs.File(c.ctx(), blobDigest(all[2]))
	c.must(err)
	c.must(errors.Join(os.WriteFile(f.Name(), []byte(strings.ToUpper(all[2])), 0o600), f.Close()))

	stop := c.load("there")
	c.must(c.set(c.to))
	leader := c.leader()
	leader.stop(t)
	c.start(leader)
	c.until("moved", moved)
	all = append(all, stop()...)
	for _, data := range all {
		c.copies(data, 0)
		c.reads(data)
	}

	stop = c.load("back")
	c.must(c.set(embedded()))
	c.until("moved back", movedBack)
	all = append(all, stop()...)
	c.s3.Stop(t)
	for _, data := range all {
		c.copies(data, 3)
		c.reads(data)
	}
}

func TestNodesUseS3Directly(t *testing.T) {
	c := newWithS3(t, 1)
	c.must(c.set(c.to))
	c.herd("other", nil)
	release := make(chan struct{})
	defer close(release)
	w := c.worker("w1", newLiveSet())
	w.work = block(release, success(map[string]string{"out": "result\n"}))
	w.start()
	node, client := v1.NewArtifactServiceClient(w.api), &bucket.Client{}
	request := func(r *v1.SignedRequest) bucket.Request {
		return bucket.Request{URL: r.GetUrl(), Headers: r.GetHeaders()}
	}
	blob := func(herd, data string, passing bool) *v1.DirectBlobRequest {
		return &v1.DirectBlobRequest{Digest: blobDigest(data), Size: int64(len(data)), Herd: herd, Passing: passing}
	}
	write := func(data string, passing bool) {
		t.Helper()
		grant, err := node.Grant(c.ctx(), blob("analytics", data, passing))
		c.must(err)
		c.must(client.Put(c.ctx(), request(grant.Put), strings.NewReader(data), int64(len(data))))
	}

	c.says(second(node.Confirm(c.ctx(), blob("analytics", "rows", false))), errs.Conflict, "is not in the S3 store", "again")
	write("rows", false)
	c.says(second(node.Confirm(c.ctx(), blob("other", "rows", false))), errs.Conflict, "not written for this herd", "again")
	c.must(second(node.Confirm(c.ctx(), blob("analytics", "rows", false))))
	c.reads("rows")
	c.copies("rows", 0)
	if grant, err := node.Grant(c.ctx(), blob("analytics", strings.Repeat("x", 2<<20), false)); err != nil || grant.Put != nil {
		t.Errorf("a blob whose digest the store cannot check: %v, %v", grant, err)
	}

	req := c.request(slicesPlan(1, plan.Requires{}, plan.Affinity{}))
	run, err := c.runs().Submit(c.ctx(), req)
	c.must(err)
	c.running(run.Id)
	signed := func(api v1.ArtifactServiceClient, digest string) (*v1.SignedRequest, error) {
		s, err := api.Download(c.ctx(), &v1.DownloadBlobRequest{Digest: digest, Run: run.Id, Direct: true})
		c.must(err)
		m, err := s.Recv()
		return m.GetGet(), err
	}
	get, err := signed(node, req.Inputs[0].Digest)
	c.must(err)
	r, size, err := client.Get(c.ctx(), request(get), 0)
	if err != nil || size != req.Inputs[0].Size || r.Close() != nil {
		t.Errorf("the input: %d bytes, %v", size, err)
	}
	if _, err := signed(node, blobDigest("rows")); !errors.Is(err, errs.NotFound) {
		t.Errorf("a blob that no slice of the node needs: %v", err)
	}
	if get, err := signed(c.api(), req.Inputs[0].Digest); get != nil || err != nil {
		t.Errorf("a user got %v, %v", get, err)
	}

	c.do("adopt", "state") // first, so that a slow machine cannot adopt it too late
	write("state", true)
	ctx, end := context.WithCancel(c.ctx())
	defer end()
	c.must(first(v1.NewClusterServiceClient(c.operator()).Snapshot(ctx, &v1.SnapshotRequest{HoldArtifacts: true})))
	c.do("drop", "state")
	for _, data := range []string{"never adopted", "a sweep later"} {
		write(data, true)
		c.deleted(data)
	}
	c.reads("state")
	end()
	c.deleted("state")
	c.reads("rows")

	c.must(second(v1.NewHerdServiceClient(c.operator()).Put(c.ctx(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "other", StoredQuota: 10}})))
	c.says(second(node.Grant(c.ctx(), blob("other", "eleven byte", true))), errs.Exhausted, "quota", "--stored")
	c.says(second(node.Grant(c.ctx(), blob("other", "eleven byte", false))), errs.Denied, "quota", "--stored")
}

func TestBadDaysOfAnS3Store(t *testing.T) {
	c := newWithS3(t, 1)
	wrong := &v1.SetBlobStoreRequest{Uri: c.to.Uri, Endpoint: c.to.Endpoint, Credentials: c.s3.Key + ":wrong"}
	c.says(c.set(wrong), errs.Invalid, "refuses the credentials", "--credentials")
	c.until("unchanged", movedBack)
	c.must(c.set(c.to))
	c.says(c.set(wrong), errs.Invalid, "refuses the credentials", "--credentials")
	c.says(c.set(&v1.SetBlobStoreRequest{Uri: "s3://blobs/other", Endpoint: c.to.Endpoint, Credentials: c.to.Credentials}), errs.Invalid, "not a copy", "move embedded")
	if strings.Contains(string(c.snapshot()), c.s3.Secret) {
		t.Error("a backup has the credentials in the clear")
	}
	c.says(sendBlob(c.ctx(), c.operator(), &v1.UploadBlobRequest{Digest: blobDigest("rows"), Size: 4, Herd: "analytics", Data: []byte("cows")}), errs.Corrupt, "digest", "again")
	c.says(sendBlob(c.ctx(), c.operator(), &v1.UploadBlobRequest{Digest: blobDigest("rows"), Size: 4, Herd: "analytics", Data: []byte("rows!")}), errs.Invalid, "more than", "true size")
	c.must(c.put("rows"))
	read := func() error { return second(c.download(blobDigest("rows"))) }

	for _, damage := range []string{"cows", "row"} {
		c.must(os.WriteFile(c.object("rows"), []byte(damage), 0o600))
		c.says(read(), errs.Corrupt, c.folder, "delete that object")
	}
	c.must(os.Remove(c.object("rows")))
	c.says(read(), errs.NotFound, "is missing", "--with-artifacts")
	if st, err := c.api().Stat(c.ctx(), &v1.StatBlobRequest{Digest: blobDigest("rows"), Herd: "analytics"}); err != nil || st.Complete {
		t.Errorf("a missing object would not be uploaded again: %v, %v", st, err)
	}

	c.full.Store(true)
	c.says(c.put("rows"), errs.Exhausted, "the store is full", "make room")
	c.full.Store(false)
	c.must(c.put("rows"))

	c.s3.Stop(t)
	c.until("away", func(st *v1.BlobStore) bool { return strings.Contains(st.Hint, "whether the store runs") })
	c.says(c.put("more"), errs.Unavailable, "S3 store", "whether the store runs")
	c.s3.Secret = "rotated"
	c.s3.Restart(t)
	c.says(c.put("more"), errs.Unavailable, "refuses the credentials", "--credentials")
	c.to.Uri, c.to.Credentials = c.folder, c.s3.Key+":rotated"
	c.must(c.set(c.to))
	c.reads("rows")

	c.must(os.WriteFile(c.object("rows"), []byte("cows"), 0o600))
	c.must(c.set(embedded()))
	c.until("held up", func(st *v1.BlobStore) bool {
		return len(st.Backlogs) == 1 && strings.Contains(st.Backlogs[0].Problem, "is damaged")
	})
	c.must(c.set(&v1.SetBlobStoreRequest{Uri: "embedded", Abandon: true}))
	c.until("abandoned", movedBack)
	c.must(c.put("rows"))
	c.copies("rows", 1)
}

func TestBackupsAndAnS3Store(t *testing.T) {
	c := newWithS3(t, 1)
	c.must(c.put("rows"))
	before := c.snapshot()
	c.must(c.set(c.to))
	c.until("moved", moved)
	c.restore(before)
	c.until("kept by a restore", func(st *v1.BlobStore) bool { return moved(st) && !st.Inherited && st.Problem == "" })
	c.reads("rows")

	r, err := v1.NewClusterServiceClient(c.operator()).Restore(c.ctx())
	c.must(err)
	c.must(r.Send(&v1.RestoreChunk{RequestId: "restore-1", Data: c.snapshot(), FoundedFrom: true}))
	c.must(second(r.CloseAndRecv()))
	c.until("inherited", func(st *v1.BlobStore) bool { return st.Inherited })
	c.reads("rows")
	c.must(sendBlob(c.ctx(), c.asNode(c.nodes["n1"].nodeDir()), passing("unknown")))
	for _, clock := range []string{"one", "two", "three"} { // Files are swept as often as objects.
		c.must(c.host("n1").Blobs.Receive(c.ctx(), passing(clock), artifacts.SourceOf(strings.NewReader(clock), 5)))
		c.copies(clock, 0)
	}
	c.reads("unknown")
	c.must(c.set(c.to))
	c.until("claimed", func(st *v1.BlobStore) bool { return !st.Inherited })
}

// A leader finds what its predecessor has left, and touches nothing else in the bucket.
func TestStrayObjectsAreDeleted(t *testing.T) {
	c := newWithS3(t, 1)
	c.must(c.set(c.to))
	c.must(c.put("rows"))
	n := c.nodes["n1"]
	n.stop(t)
	foreign := c.s3.File(c.to.Uri + "/" + strings.TrimPrefix(blobDigest("stray"), "sha256:"))
	c.must(errors.Join(os.WriteFile(c.object("stray"), []byte("stray"), 0o600), os.WriteFile(foreign, nil, 0o600)))
	c.tuneBlobs = func(cfg *artifacts.Config) { cfg.Grace = time.Second }
	c.start(n)
	c.deleted("stray")
	c.until("marked still", func(st *v1.BlobStore) bool { return st.Problem == "" })
	c.reads("rows")
	c.must(second(os.Stat(foreign)))
}
