package blobs_test

import (
	"errors"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestStorageQuota(t *testing.T) {
	c := inprocess.OneNodeAtVersion(t, 2)
	c.PutHerd("other", nil)
	put := func(herd, text string, size int) error {
		_, err := inprocess.Upload(c.Context(), c.Operator(), herd, []byte(strings.Repeat(text, size)))
		return err
	}
	setQuota := func(quota int64) error {
		return inprocess.ErrOf(v1.NewHerdServiceClient(c.Operator()).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "analytics", StoredQuota: quota}}))
	}
	expectStored := func(when string, analytics, other int64) {
		t.Helper()
		all, err := v1.NewHerdServiceClient(c.Operator()).List(c.Context(), &v1.ListHerdsRequest{})
		if err != nil || all.Herds[0].Stored != analytics || all.Herds[1].Stored != other {
			t.Fatalf("%s: stored bytes per herd are %v, %v; want %d and %d", when, all, err, analytics, other)
		}
	}
	if err := errors.Join(put("analytics", "a", 300), put("other", "a", 300), put("other", "b", 50)); err != nil {
		t.Fatal(err)
	}
	expectStored("at state version 2", 300, 350)
	backup := c.Snapshot()
	if strings.Contains(string(backup), "/blobsum/") {
		t.Error("the backup at state version 2 has /blobsum/ keys, which a release of that version does not write")
	}

	c.UpgradeTo(barn.StateVersion)
	if err := errors.Join(setQuota(1000), put("analytics", "c", 400)); err != nil {
		t.Fatal(err)
	}
	expectStored("after the upgrade", 700, 350)
	if err := sendBlob(c.Context(), c.Operator(), &v1.UploadBlobRequest{Digest: "sha256:" + strings.Repeat("0", 64), Size: 250, Herd: "analytics", Data: make([]byte, 200)}); !errors.Is(err, errs.Invalid) {
		t.Fatalf("interrupted upload: got %v, want Invalid", err)
	}
	_, nodeErr := inprocess.Upload(c.Context(), c.AsNode(c.Nodes["n1"].NodeDir()), "analytics", make([]byte, 101))
	if !errors.Is(nodeErr, errs.Denied) || !strings.Contains(errs.HintOf(nodeErr), "--stored") {
		t.Errorf("upload by a node: got %v, want Denied, because a node would retry Exhausted forever", nodeErr)
	}
	for _, tc := range []struct {
		name      string
		got, want error
	}{
		{"a byte too many", put("analytics", "d", 101), errs.Exhausted},
		{"a blob that just fits", put("analytics", "d", 100), nil},
		{"a blob that the herd already has", put("analytics", "c", 400), nil},
		{"a blob that only another herd has", put("analytics", "b", 50), errs.Exhausted},
		{"another herd", put("other", "e", 2000), nil},
		{"an annotation", inprocess.ErrOf(v1.NewAnnotationServiceClient(c.Operator()).Add(c.Context(), &v1.AddAnnotationsRequest{Herd: "analytics", Annotations: []*v1.Annotation{
			{AnnotationType: "note", AnnotationValue: "1", AnnotatedDataRef: &v1.AnnotatedData{Kind: "dataset", Dataset: "file://a.csv"}},
		}})), errs.Exhausted},
	} {
		if !errors.Is(tc.got, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, tc.got, tc.want)
		}
	}
	expectStored("in the end", 800, 2350)

	c.Restore(backup)
	if err := put("other", "f", 1); err != nil {
		t.Fatal(err)
	}
	expectStored("with the backup of version 2", 300, 351)
}
