package backups_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// s3Cluster keeps its artifacts and its backups in an S3 server.
type s3Cluster struct {
	*inprocess.Cluster
	s3      *servers.S3
	request *v1.SetBackupsRequest
	objects string // the directory of the artifact store
	copies  atomic.Int32
	fault   atomic.Value // "full", an "outage" of the artifact store, or a part of the names whose reads return wrong content
}

func newS3Cluster(t *testing.T) *s3Cluster {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	c := &s3Cluster{s3: servers.StartS3(t), Cluster: inprocess.New(t)}
	c.s3.Bucket(t, "site")
	c.fault.Store("")
	c.request = &v1.SetBackupsRequest{Uri: "s3://site/backups", Endpoint: c.s3.Proxy(t, "127.0.0.1", c.intercept), Credentials: c.s3.Key + ":" + c.s3.Secret, Keep: 2}
	c.TuneBlobs = func(cfg *artifacts.Config) { cfg.ScrubInterval = 100 * time.Millisecond }
	c.Bootstrap()
	c.PutHerd("analytics", nil)
	store, err := v1.NewArtifactServiceClient(c.Operator()).SetStore(c.Context(), &v1.SetBlobStoreRequest{Uri: "s3://site/blobs", Endpoint: c.request.Endpoint, Credentials: c.request.Credentials})
	c.must(err)
	c.objects = c.s3.File(store.Uri)
	return c
}

func (c *s3Cluster) intercept(w http.ResponseWriter, r *http.Request) bool {
	switch fault, _ := c.fault.Load().(string); {
	case fault == "outage" && strings.HasPrefix(r.URL.Path, "/site/blobs/"):
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	case !strings.HasPrefix(r.URL.Path, "/site/backups/"):
	case fault == "full":
		return servers.DiskFull(w, r)
	case fault != "" && r.Method == http.MethodGet && strings.Contains(r.URL.Path, fault):
		fmt.Fprint(w, "something else")
		return true
	case r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/artifacts/"):
		c.copies.Add(1)
	}
	return false
}

func (c *s3Cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c *s3Cluster) backUp() (st *v1.Backups) {
	api := v1.NewBackupServiceClient(c.Operator())
	c.must(inprocess.ErrOf(api.Start(c.Context(), &v1.StartBackupRequest{})))
	c.Eventually("the end of the backup", func() (err error) {
		if st, err = api.Get(c.Context(), &v1.GetBackupsRequest{}); err == nil && st.Pending && st.Problem == "" {
			return errors.New("it is pending")
		}
		return err
	})
	return st
}

func (c *s3Cluster) set(req *v1.SetBackupsRequest) error {
	return inprocess.ErrOf(v1.NewBackupServiceClient(c.Operator()).Set(c.Context(), proto.CloneOf(req)))
}

func (c *s3Cluster) upload(data string) string {
	digest, err := inprocess.Upload(c.Context(), c.Operator(), "analytics", []byte(data))
	c.must(err)
	return digest
}

func (c *s3Cluster) awaitFiles(pattern string, want int) {
	c.Eventually(pattern, func() error {
		files, err := filepath.Glob(pattern)
		if err == nil && len(files) != want {
			return fmt.Errorf("found %v, want %d files", files, want)
		}
		return err
	})
}

func TestBackupsInS3(t *testing.T) {
	c := newS3Cluster(t)
	for _, bad := range []*v1.SetBackupsRequest{
		{},
		{Uri: "relative"},
		{Uri: t.TempDir() + "/misspelt"},
		{Uri: t.TempDir(), Keep: -1},
		{Uri: t.TempDir(), Every: durationpb.New(time.Second)},
		{Uri: t.TempDir(), Region: "eu"},
		{Uri: c.request.Uri, Endpoint: c.request.Endpoint, Credentials: "wrong:key"},
	} {
		if err := c.set(bad); !errors.Is(err, errs.Invalid) || errs.HintOf(err) == "" || strings.Contains(errs.HintOf(err), "store move") {
			t.Errorf("%v: got %v (%s), want Invalid with a hint", bad, err, errs.HintOf(err))
		}
	}
	c.upload("rows")
	c.must(c.set(c.request))
	folder := filepath.Dir(c.s3.File(c.backUp().Backups[0].Uri))
	for _, name := range []string{"notes.txt", "artifacts/" + strings.Repeat("0", 64)} {
		c.must(os.WriteFile(filepath.Join(folder, name), []byte("x"), 0o600))
	}
	c.backUp()
	good := c.backUp()
	c.awaitFiles(folder+"/artifacts/*", 1)
	if n := c.copies.Load(); n != 1 {
		t.Errorf("an unchanged artifact was copied %d times", n)
	}
	for _, fault := range []string{"full", ".barn", ".artifacts", "/artifacts/"} {
		c.upload(fault)
		c.fault.Store(fault)
		if st := c.backUp(); st.Problem == "" || !proto.Equal(st.Backups[0], good.Backups[0]) {
			t.Errorf("with the fault %q, the status is %v", fault, st)
		}
		if files, err := filepath.Glob(folder + "/0*"); err != nil || len(files) > 2*(len(good.Backups)+1) {
			t.Errorf("the files of failed attempts pile up: %v, %v", files, err)
		}
	}
	c.fault.Store("")
	c.s3.Stop(t)
	if st := c.backUp(); st.Problem == "" {
		t.Errorf("without the server, the status is %v", st)
	}
	c.s3.Restart(t)
	if st := c.backUp(); st.Problem != "" || !proto.Equal(st.Backups[0], good.Backups[1]) {
		t.Errorf("after the faults, the status is %v", st)
	}
	c.awaitFiles(folder+"/*.artifacts", 2)
	c.awaitFiles(folder+"/notes.txt", 1)

	c.fault.Store("/artifacts/")
	c.upload("never saved")
	c.request.Keep = 1
	c.must(c.set(c.request))
	c.awaitFiles(folder+"/*.barn", 1)
}

//test:covers controlplane/artifacts
func TestDamagedObjectsAreFoundAndReplaced(t *testing.T) {
	c := newS3Cluster(t)
	bundle := c.Submit(inprocess.SlicesPlan(1, plan.Requires{MilliCPU: 100}, plan.Affinity{})).BundleDigest
	c.must(c.set(c.request))
	c.backUp()
	for _, digest := range []string{c.upload(strings.Repeat("rows", artifacts.ChunkSize)), bundle} {
		readRange := func() error {
			return inprocess.FirstRecvError(v1.NewArtifactServiceClient(c.Operator()).Download(c.Context(), &v1.DownloadBlobRequest{Digest: digest, Offset: 1}))
		}
		c.must(readRange())
		c.must(c.set(&v1.SetBackupsRequest{Uri: "off"}))
		file := filepath.Join(c.objects, strings.TrimPrefix(digest, "sha256:"))
		data, err := os.ReadFile(file)
		c.must(err)
		data[2] ^= 1
		c.must(os.WriteFile(file, data, 0o600))
		if digest == bundle {
			c.awaitLost(bundle, true)
		}
		if err := readRange(); !errors.Is(err, errs.Corrupt) {
			t.Errorf("a range of a damaged object: got %v, want Corrupt", err)
		}
	}
	c.must(c.set(c.request))
	c.awaitLost(bundle, false)
	c.must(inprocess.ErrOf(c.Download(bundle)))
}

func TestStateIsSavedWithoutTheArtifactStore(t *testing.T) {
	c := newS3Cluster(t)
	c.Submit(inprocess.SlicesPlan(1, plan.Requires{MilliCPU: 100}, plan.Affinity{}))
	c.fault.Store("outage")
	c.must(c.set(c.request))
	if st := c.backUp(); st.Problem != "" || st.Backups[0].LostArtifacts == 0 {
		t.Errorf("the status is %v", st)
	}
}

func (c *s3Cluster) awaitLost(digest string, want bool) {
	api := v1.NewHealthServiceClient(c.Operator())
	c.Eventually("the check of the artifacts", func() error {
		report, err := api.Check(c.Context(), &v1.CheckHealthRequest{})
		if err == nil && slices.ContainsFunc(report.Problems, func(p *v1.HealthProblem) bool { return p.Subject == digest }) != want {
			return fmt.Errorf("the report is %v", report)
		}
		return err
	})
}
