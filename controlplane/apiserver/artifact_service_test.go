package apiserver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/plan"
)

// TestADigestIsNoRight: who knows a digest has nothing of it. A node gets what its slices need while
// they are there, and a herd goes on with its own uploads only.
func TestADigestIsNoRight(t *testing.T) {
	c := oneNode(t)
	c.herd("other", nil)
	release := make(chan struct{})
	has, idle := c.worker("has", newLiveSet()), c.worker("idle", newLiveSet())
	has.work = block(release, success(map[string]string{"out": "result\n"}))
	has.start()
	req := c.request(slicesPlan(1, plan.Requires{}, plan.Affinity{}))
	run, err := c.runs().Submit(c.ctx(), req)
	if err != nil {
		t.Fatal(err)
	}
	c.running(run.Id)
	get := func(cl *apiclient.Client, digest string) error {
		return first(v1.NewArtifactServiceClient(cl).Download(c.ctx(), &v1.DownloadBlobRequest{Digest: digest, Run: run.Id}))
	}
	secret := []byte("something else of the herd")
	stored, err := upload(c.ctx(), c.operator(), "analytics", secret)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, digest string
		by           *simAgent
		ok           bool
	}{
		{"the bundle, by the node that runs it", req.BundleDigest, has, true},
		{"the input, by the node that runs it", req.Inputs[0].Digest, has, true},
		{"another blob, by that node", stored, has, false},
		{"the bundle, by another node", req.BundleDigest, idle, false},
	} {
		if err := get(tc.by.api, tc.digest); tc.ok != (err == nil) || err != nil && !errors.Is(err, errs.NotFound) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
	if st, err := v1.NewArtifactServiceClient(idle.api).Stat(c.ctx(), &v1.StatBlobRequest{Digest: stored}); err != nil || st.Complete {
		t.Errorf("a node without slices is told of a blob: %v, %v", st, err)
	}
	close(release)
	c.succeeded(run.Id)
	if err := get(has.api, req.BundleDigest); !errors.Is(err, errs.NotFound) {
		t.Errorf("the bundle, after the run: %v", err)
	}

	// An upload that broke off at its last byte is not finished by somebody else.
	sum := sha256.Sum256([]byte("hello"))
	digest := "sha256:" + hex.EncodeToString(sum[:])
	k, err := v1.NewIdentityServiceClient(c.operator()).CreateKey(c.ctx(), &v1.CreateKeyRequest{Herd: "other", Role: "runner"})
	if err != nil {
		t.Fatal(err)
	}
	stranger := c.dial(apiclient.Config{APIKey: k.GetSecret()}, pki.ClientOptions{})
	if err := sendBlob(c.ctx(), c.operator(), &v1.UploadBlobRequest{Digest: digest, Size: 5, Herd: "analytics", Data: []byte("hell")}); !errors.Is(err, errs.Invalid) {
		t.Fatalf("a part of a blob: %v", err)
	}
	if st, err := v1.NewArtifactServiceClient(stranger).Stat(c.ctx(), &v1.StatBlobRequest{Digest: digest}); err != nil || st.Uploaded != 0 {
		t.Errorf("another herd is told how far an upload got: %v, %v", st, err)
	}
	if err := sendBlob(c.ctx(), stranger, &v1.UploadBlobRequest{Digest: digest, Size: 5, Offset: 4, Herd: "other", Data: []byte("o")}); !errors.Is(err, errs.Conflict) {
		t.Errorf("another herd ends an upload: %v", err)
	}
	if err := sendBlob(c.ctx(), c.operator(), &v1.UploadBlobRequest{Digest: digest, Size: 5, Offset: 4, Herd: "analytics", Data: []byte("o")}); err != nil {
		t.Errorf("its own herd goes on: %v", err)
	}
}

// A leader that was cut off does not know of slices that its successor has placed. It may not say that their
// files do not exist: a node takes that for final.
func TestReplacedLeaderKnowsNoBlobs(t *testing.T) {
	c := newTestCluster(t)
	c.leases = quick
	c.three()
	w := c.joinWorker("w1")
	st, err := v1.NewClusterServiceClient(c.operator()).Status(c.ctx(), &v1.ClusterStatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	leader := c.nodes[st.GetLeader()]
	api := v1.NewArtifactServiceClient(c.asNode(w.NodeDir, leader.addr))
	get := func() error {
		return first(api.Download(c.ctx(), &v1.DownloadBlobRequest{Digest: "sha256:" + strings.Repeat("0", 64), Run: "r"}))
	}
	if err := get(); !errors.Is(err, errs.NotFound) {
		t.Errorf("while it leads: %v", err)
	}
	for _, n := range c.nodes {
		if n != leader && strings.HasPrefix(n.name, "n") {
			n.stop(t)
		}
	}
	if err := get(); !errors.Is(err, errs.Unavailable) {
		t.Errorf("while it may have a successor: %v", err)
	}
}

// sendBlob uploads what is in one message.
func sendBlob(ctx context.Context, cl *apiclient.Client, m *v1.UploadBlobRequest) error {
	s, err := v1.NewArtifactServiceClient(cl).Upload(ctx)
	if err != nil {
		return err
	}
	if err := s.Send(m); err != nil {
		return err
	}
	_, err = s.CloseAndRecv()
	return apiclient.FromStatus(v1.ArtifactService_Upload_FullMethodName, err)
}
