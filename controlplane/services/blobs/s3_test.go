package blobs_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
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
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// s3Cluster is a cluster with an S3 server.
type s3Cluster struct {
	*checkpointCluster
	s3           *servers.S3
	diskFull     atomic.Bool
	storeRequest *v1.SetBlobStoreRequest
	prefix       string
}

func newS3Cluster(t *testing.T, nodes int) *s3Cluster {
	c := &s3Cluster{s3: servers.StartS3(t)}
	c.s3.Bucket(t, "blobs")
	front := c.s3.Proxy(t, "127.0.0.1", func(w http.ResponseWriter, r *http.Request) bool { return c.diskFull.Load() && servers.DiskFull(w, r) })
	c.storeRequest = &v1.SetBlobStoreRequest{Uri: "s3://blobs/test", Endpoint: front, Credentials: c.s3.Key + ":" + c.s3.Secret}
	c.checkpointCluster = newCheckpointCluster(t)
	c.TuneBlobs = func(cfg *artifacts.Config) { cfg.TemporaryTTL, cfg.MaxPut = time.Second, 1<<20 }
	c.Leases = inprocess.ShortLeases
	if nodes == 3 {
		c.StartThreeVoters()
	} else {
		c.Bootstrap()
	}
	c.PutHerd("analytics", nil)
	return c
}

func (c *s3Cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c *s3Cluster) api() v1.ArtifactServiceClient { return v1.NewArtifactServiceClient(c.Operator()) }

func (c *s3Cluster) setStore(req *v1.SetBlobStoreRequest) error {
	req.RequestId = apiclient.NewRequestID()
	st, err := c.api().SetStore(c.Context(), req)
	if st.GetUri() != "" {
		c.prefix = st.Uri
	}
	return err
}

func (c *s3Cluster) waitStore(what string, ok func(*v1.BlobStore) bool) {
	c.T.Helper()
	api := c.api()
	c.Eventually(what, func() error {
		st, err := api.GetStore(c.Context(), &v1.GetBlobStoreRequest{})
		if err == nil && !ok(st) {
			err = fmt.Errorf("%v", st)
		}
		return err
	})
}

func isInS3(st *v1.BlobStore) bool { return st.Uri != "" && len(st.Backlogs) == 0 }

func isEmbedded(st *v1.BlobStore) bool { return st.Uri == "" }

func embeddedStoreRequest() *v1.SetBlobStoreRequest { return &v1.SetBlobStoreRequest{Uri: "embedded"} }

func (c *s3Cluster) put(data string) error {
	return inprocess.ErrOf(inprocess.Upload(c.Context(), c.Operator(), "analytics", []byte(data)))
}

func (c *s3Cluster) objectPath(data string) string {
	return c.s3.File(c.prefix + strings.TrimPrefix(inprocess.BlobDigest(data), "sha256:"))
}

func (c *s3Cluster) waitDeleted(data string) {
	c.T.Helper()
	c.Eventually("deleted", func() error {
		if _, err := os.Stat(c.objectPath(data)); !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("the object for %q still exists: %w", data, err)
		}
		return nil
	})
}

func (c *s3Cluster) expectReadable(data string) {
	c.T.Helper()
	if got, err := c.Download(inprocess.BlobDigest(data)); err != nil || got != data {
		c.T.Fatalf("blob %.20q: read %.20q, %v", data, got, err)
	}
}

func (c *s3Cluster) expectError(err error, kind errs.Kind, text, hint string) {
	c.T.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) || !strings.Contains(errs.HintOf(err), hint) {
		c.T.Errorf("want %q and %q, got %v: %s", text, hint, err, errs.HintOf(err))
	}
}

// startLoad uploads and reads blobs until stop is called. stop returns the uploaded blobs.
func (c *s3Cluster) startLoad(name string) (stop func() []string) {
	ctx, cancel := context.WithCancel(c.T.Context())
	api := c.Operator()
	var all []string
	var g errgroup.Group
	g.Go(func() error {
		for ctx.Err() == nil {
			data := fmt.Sprint(name, len(all))
			_, err := inprocess.Upload(ctx, api, "analytics", []byte(data))
			if err == nil {
				all = append(all, data)
				err = inprocess.FirstRecvError(v1.NewArtifactServiceClient(api).Download(ctx, &v1.DownloadBlobRequest{Digest: inprocess.BlobDigest(all[len(all)/2])}))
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
	testenv.Needs(t, testenv.Time)
	c := newS3Cluster(t, 3)
	all := []string{"", "small", "damaged on one node", strings.Repeat("in parts ", 700_000)}
	for _, data := range all {
		c.must(c.put(data))
		c.waitCopies(data, 3)
	}
	f, _, err := c.host("n2").Blobs.File(c.Context(), inprocess.BlobDigest(all[2]))
	c.must(err)
	c.must(errors.Join(os.WriteFile(f.Name(), []byte(strings.ToUpper(all[2])), 0o600), f.Close()))

	stop := c.startLoad("there")
	c.must(c.setStore(c.storeRequest))
	leader := c.Leader()
	leader.Stop(t)
	c.StartNode(leader)
	c.waitStore("moved", isInS3)
	all = append(all, stop()...)
	for _, data := range all {
		c.waitCopies(data, 0)
		c.expectReadable(data)
	}

	stop = c.startLoad("back")
	c.must(c.setStore(embeddedStoreRequest()))
	c.waitStore("moved back", isEmbedded)
	all = append(all, stop()...)
	c.s3.Stop(t)
	for _, data := range all {
		c.waitCopies(data, 3)
		c.expectReadable(data)
	}
}

func TestNodesUseS3Directly(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newS3Cluster(t, 1)
	c.must(c.setStore(c.storeRequest))
	c.PutHerd("other", nil)
	release := make(chan struct{})
	defer close(release)
	w := c.Worker("w1", inprocess.NewLiveSet())
	w.Work = inprocess.BlockUntil(release, inprocess.Success(map[string]string{"out": "result\n"}))
	w.Start()
	node, client := v1.NewArtifactServiceClient(w.API), &bucket.Client{}
	request := func(r *v1.SignedRequest) bucket.Request {
		return bucket.Request{URL: r.GetUrl(), Headers: r.GetHeaders()}
	}
	blob := func(herd, data string, temporary bool) *v1.DirectBlobRequest {
		return &v1.DirectBlobRequest{Digest: inprocess.BlobDigest(data), Size: int64(len(data)), Herd: herd, Passing: temporary}
	}
	write := func(data string, temporary bool) {
		t.Helper()
		grant, err := node.Grant(c.Context(), blob("analytics", data, temporary))
		c.must(err)
		c.must(client.Put(c.Context(), request(grant.Put), strings.NewReader(data), int64(len(data))))
	}

	c.expectError(inprocess.ErrOf(node.Confirm(c.Context(), blob("analytics", "rows", false))), errs.Conflict, "is not in the S3 store", "again")
	write("rows", false)
	c.expectError(inprocess.ErrOf(node.Confirm(c.Context(), blob("other", "rows", false))), errs.Conflict, "not written for this herd", "again")
	c.must(inprocess.ErrOf(node.Confirm(c.Context(), blob("analytics", "rows", false))))
	c.expectReadable("rows")
	c.waitCopies("rows", 0)
	if grant, err := node.Grant(c.Context(), blob("analytics", strings.Repeat("x", 2<<20), false)); err != nil || grant.Put != nil {
		t.Errorf("direct upload granted for a blob whose digest the store cannot verify: %v, %v", grant, err)
	}

	req := c.Request(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{}))
	run, err := c.Runs().Submit(c.Context(), req)
	c.must(err)
	c.WaitRunning(run.Id)
	signed := func(api v1.ArtifactServiceClient, digest string) (*v1.SignedRequest, error) {
		s, err := api.Download(c.Context(), &v1.DownloadBlobRequest{Digest: digest, Run: run.Id, Direct: true})
		c.must(err)
		m, err := s.Recv()
		return m.GetGet(), err
	}
	get, err := signed(node, req.Inputs[0].Digest)
	c.must(err)
	r, size, err := client.Get(c.Context(), request(get), 0)
	if err != nil || size != req.Inputs[0].Size || r.Close() != nil {
		t.Errorf("direct download of the input: got %d bytes, %v; want the entire input", size, err)
	}
	if _, err := signed(node, inprocess.BlobDigest("rows")); !errors.Is(err, errs.NotFound) {
		t.Errorf("blob that none of the node's slices needs: got %v, want NotFound", err)
	}
	if get, err := signed(c.api(), req.Inputs[0].Digest); get != nil || err != nil {
		t.Errorf("direct download by a user: got %v, %v, want no signed request", get, err)
	}

	c.propose("adopt", "state") // adopt before writing, because on a slow machine the blob could expire before a later adoption
	write("state", true)
	ctx, end := context.WithCancel(c.Context())
	defer end()
	c.must(inprocess.FirstRecvError(v1.NewClusterServiceClient(c.Operator()).Snapshot(ctx, &v1.SnapshotRequest{HoldArtifacts: true})))
	c.propose("drop", "state")
	for _, data := range []string{"never adopted", "a sweep later"} {
		write(data, true)
		c.waitDeleted(data)
	}
	c.expectReadable("state")
	end()
	c.waitDeleted("state")
	c.expectReadable("rows")

	c.must(inprocess.ErrOf(v1.NewHerdServiceClient(c.Operator()).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "other", StoredQuota: 10}})))
	c.expectError(inprocess.ErrOf(node.Grant(c.Context(), blob("other", "eleven byte", true))), errs.Exhausted, "quota", "--stored")
	c.expectError(inprocess.ErrOf(node.Grant(c.Context(), blob("other", "eleven byte", false))), errs.Denied, "quota", "--stored")
}

func TestS3StoreFailures(t *testing.T) {
	c := newS3Cluster(t, 1)
	wrong := &v1.SetBlobStoreRequest{Uri: c.storeRequest.Uri, Endpoint: c.storeRequest.Endpoint, Credentials: c.s3.Key + ":wrong"}
	c.expectError(c.setStore(wrong), errs.Invalid, "rejected the credentials", "--credentials")
	c.waitStore("unchanged", isEmbedded)
	c.must(c.setStore(c.storeRequest))
	c.expectError(c.setStore(wrong), errs.Invalid, "rejected the credentials", "--credentials")
	c.expectError(c.setStore(&v1.SetBlobStoreRequest{Uri: "s3://blobs/other", Endpoint: c.storeRequest.Endpoint, Credentials: c.storeRequest.Credentials}), errs.Invalid, "not a copy", "move embedded")
	if strings.Contains(string(c.Snapshot()), c.s3.Secret) {
		t.Error("the backup contains the credentials in plain text")
	}
	c.expectError(sendBlob(c.Context(), c.Operator(), &v1.UploadBlobRequest{Digest: inprocess.BlobDigest("rows"), Size: 4, Herd: "analytics", Data: []byte("cows")}), errs.Corrupt, "digest", "again")
	c.expectError(sendBlob(c.Context(), c.Operator(), &v1.UploadBlobRequest{Digest: inprocess.BlobDigest("rows"), Size: 4, Herd: "analytics", Data: []byte("rows!")}), errs.Invalid, "more than", "correct size")
	c.must(c.put("rows"))
	read := func() error { return inprocess.ErrOf(c.Download(inprocess.BlobDigest("rows"))) }

	for _, damage := range []string{"cows", "row"} {
		c.must(os.WriteFile(c.objectPath("rows"), []byte(damage), 0o600))
		c.expectError(read(), errs.Corrupt, c.prefix, "delete that object")
	}
	c.must(os.Remove(c.objectPath("rows")))
	c.expectError(read(), errs.NotFound, "is missing", "--with-artifacts")
	if st, err := c.api().Stat(c.Context(), &v1.StatBlobRequest{Digest: inprocess.BlobDigest("rows"), Herd: "analytics"}); err != nil || st.Complete {
		t.Errorf("Stat reports a missing object as complete, so it would not be uploaded again: %v, %v", st, err)
	}

	c.diskFull.Store(true)
	c.expectError(c.put("rows"), errs.Exhausted, "the store is full", "free up space")
	c.diskFull.Store(false)
	c.must(c.put("rows"))

	c.s3.Stop(t)
	c.waitStore("away", func(st *v1.BlobStore) bool { return strings.Contains(st.Hint, "check that the store is running") })
	c.expectError(c.put("more"), errs.Unavailable, "S3 store", "check that the store is running")
	c.s3.Secret = "rotated"
	c.s3.Restart(t)
	c.expectError(c.put("more"), errs.Unavailable, "rejected the credentials", "--credentials")
	c.storeRequest.Uri, c.storeRequest.Credentials = c.prefix, c.s3.Key+":rotated"
	c.must(c.setStore(c.storeRequest))
	c.expectReadable("rows")

	c.must(os.WriteFile(c.objectPath("rows"), []byte("cows"), 0o600))
	c.must(c.setStore(embeddedStoreRequest()))
	c.waitStore("held up", func(st *v1.BlobStore) bool {
		return len(st.Backlogs) == 1 && strings.Contains(st.Backlogs[0].Problem, "is corrupt")
	})
	c.must(c.setStore(&v1.SetBlobStoreRequest{Uri: "embedded", Abandon: true}))
	c.waitStore("abandoned", isEmbedded)
	c.must(c.put("rows"))
	c.waitCopies("rows", 1)
}

// Whichever control node reads a damaged object, it returns no wrong byte, and the leader learns of the damage.
func TestDamagedObjectsAreNeverServed(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newS3Cluster(t, 3)
	c.must(c.setStore(c.storeRequest))
	c.waitStore("moved", isInS3)
	for seed := range uint64(24) {
		r := rand.New(rand.NewPCG(seed, 0))
		data := fmt.Sprint(seed, strings.Repeat("x", 1+r.IntN(2*artifacts.ChunkSize)))
		digest := inprocess.BlobDigest(data)
		c.must(c.put(data))
		store := c.host(c.Names()[r.IntN(3)]).Blobs
		read := func() error {
			content, _, err := store.Read(c.Context(), digest, 0, false)
			if err != nil {
				return err
			}
			defer content.Close()
			got, err := io.ReadAll(content)
			if !strings.HasPrefix(data, string(got)) {
				t.Errorf("seed %d: wrong bytes were served", seed)
			}
			return err
		}
		if r.IntN(2) == 0 {
			c.must(read())
		}
		at := r.IntN(len(data))
		c.must(os.WriteFile(c.objectPath(data), []byte(data[:at]+[]string{"", "?" + data[at+1:]}[r.IntN(2)]), 0o600))
		if r.IntN(4) == 0 {
			c.must(os.Remove(c.objectPath(data)))
		}
		if err := read(); !errors.Is(err, errs.Corrupt) && !errors.Is(err, errs.NotFound) {
			t.Fatalf("seed %d: got %v, want Corrupt or NotFound", seed, err)
		}
		c.Eventually("the leader to stop direct reads", func() error {
			get, err := c.host(c.Leader().Name).Blobs.SignRead(c.Context(), digest, 0)
			if get != nil {
				return fmt.Errorf("seed %d: it signs them", seed)
			}
			return err
		})
		c.must(c.put(data))
		c.must(read())
	}
}

func TestBackupsAndAnS3Store(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newS3Cluster(t, 1)
	c.must(c.put("rows"))
	before := c.Snapshot()
	c.must(c.setStore(c.storeRequest))
	c.waitStore("moved", isInS3)
	c.Restore(before)
	c.waitStore("kept by a restore", func(st *v1.BlobStore) bool { return isInS3(st) && !st.Inherited && st.Problem == "" })
	c.expectReadable("rows")

	r, err := v1.NewClusterServiceClient(c.Operator()).Restore(c.Context())
	c.must(err)
	c.must(r.Send(&v1.RestoreChunk{RequestId: "restore-1", Data: c.Snapshot(), FoundedFrom: true}))
	c.must(inprocess.ErrOf(r.CloseAndRecv()))
	c.waitStore("inherited", func(st *v1.BlobStore) bool { return st.Inherited })
	c.expectReadable("rows")
	c.must(sendBlob(c.Context(), c.AsNode(c.Nodes["n1"].NodeDir()), temporaryUpload("unknown")))
	for _, marker := range []string{"one", "two", "three"} { // Local files and S3 objects are swept equally often, so each removed file shows that a sweep has run.
		c.must(c.host("n1").Blobs.Receive(c.Context(), temporaryUpload(marker), artifacts.SourceOf(strings.NewReader(marker), 5)))
		c.waitCopies(marker, 0)
	}
	c.expectReadable("unknown")
	c.must(c.setStore(c.storeRequest))
	c.waitStore("claimed", func(st *v1.BlobStore) bool { return !st.Inherited })
}

// A leader deletes the objects that its predecessor left behind, and touches nothing else in the bucket.
func TestStrayObjectsAreDeleted(t *testing.T) {
	c := newS3Cluster(t, 1)
	c.must(c.setStore(c.storeRequest))
	c.must(c.put("rows"))
	n := c.Nodes["n1"]
	n.Stop(t)
	foreign := c.s3.File(c.storeRequest.Uri + "/" + strings.TrimPrefix(inprocess.BlobDigest("stray"), "sha256:"))
	c.must(errors.Join(os.WriteFile(c.objectPath("stray"), []byte("stray"), 0o600), os.WriteFile(foreign, nil, 0o600)))
	c.TuneBlobs = func(cfg *artifacts.Config) { cfg.Grace = time.Second }
	c.StartNode(n)
	c.waitDeleted("stray")
	c.waitStore("marked still", func(st *v1.BlobStore) bool { return st.Problem == "" })
	c.expectReadable("rows")
	c.must(inprocess.ErrOf(os.Stat(foreign)))
}
