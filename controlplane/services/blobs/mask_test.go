package blobs_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestViewersGetOnlyOutputs(t *testing.T) {
	c := inprocess.OneNode(t)
	c.PutHerd("other", nil)
	w := c.Worker("w1", inprocess.NewLiveSet())
	w.Work = func(context.Context, *v1.SliceAssignment) inprocess.Exit {
		return inprocess.Success(map[string]string{"out": "result\n"})
	}
	w.Start()
	viewer, runner, otherHerd := c.CreateKey("analytics", "viewer"), c.CreateKey("analytics", "runner"), c.CreateKey("other", "viewer")
	get := func(key, digest, run string) error {
		return inprocess.FirstRecvError(v1.NewArtifactServiceClient(c.DialAs(inprocess.Credential{Key: key})).Download(c.Context(), &v1.DownloadBlobRequest{Digest: digest, Run: run}))
	}
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	input := c.Request(p).Inputs[0].Digest
	plain := c.WaitSucceeded(c.Submit(p).Id)
	output := plain.Outputs[0].Parts[0].Digest
	unreferenced, err := inprocess.Upload(c.Context(), c.Operator(), "analytics", []byte("no run has this"))
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, key, digest string
		want              error
	}{
		{"an output", viewer, output, nil},
		{"the bundle", viewer, plain.BundleDigest, nil},
		{"an input without personal data", viewer, input, errs.Denied},
		{"a blob that no run references", viewer, unreferenced, errs.NotFound},
		{"an input, by a runner", runner, input, nil},
		{"an input, by another herd", otherHerd, input, errs.NotFound},
		{"an output, by another herd", otherHerd, output, errs.NotFound},
	} {
		for _, run := range []string{"", plain.Id} {
			if err := get(tc.key, tc.digest, run); !errors.Is(err, tc.want) {
				t.Errorf("%s, with run %q: got %v, want %v", tc.name, run, err, tc.want)
			}
		}
	}

	p.Schemas["row"].Fields[0].PII = "email"
	marked := c.WaitSucceeded(c.Submit(p).Id)
	if marked.Outputs[0].Parts[0].Digest != output {
		t.Fatal("the two runs have different outputs")
	}
	seen, err := v1.NewRunServiceClient(c.DialAs(inprocess.Credential{Key: viewer})).Get(c.Context(), &v1.GetRunRequest{Id: marked.Id})
	if err != nil {
		t.Fatal(err)
	}
	if err := get(viewer, seen.Outputs[0].Parts[0].Digest, plain.Id); !errors.Is(err, errs.Denied) || !strings.Contains(errs.HintOf(err), "upgrade the runink command") {
		t.Errorf("download of an output that another run marks as personal data: got %v, want Denied with a hint to upgrade", err)
	}
	for opaque, digest := range map[string]string{seen.BundleDigest: marked.BundleDigest, seen.Inputs[0].Digest: input} {
		if err := get(viewer, opaque, marked.Id); !errors.Is(err, errs.Denied) || strings.Contains(err.Error(), digest) {
			t.Errorf("download of %s as %s: got %v, want Denied without the real digest", digest, opaque, err)
		}
	}
	wrong := inprocess.BlobDigest("a wrong guess")
	rightErr, wrongErr := get(viewer, marked.BundleDigest, marked.Id), get(viewer, wrong, marked.Id)
	if !errors.Is(rightErr, errs.NotFound) || strings.ReplaceAll(rightErr.Error(), marked.BundleDigest, wrong) != wrongErr.Error() {
		t.Errorf("a right guess gives %v, and a wrong one %v", rightErr, wrongErr)
	}
}
