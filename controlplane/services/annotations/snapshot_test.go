package annotations_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// checkSnapshot runs a pipeline that reads the table of annotations. Its snapshot has the herd's annotations with
// their masks, does not change during the run, and is erased afterwards.
func (a *annotator) checkSnapshot() {
	a.T.Helper()
	// The worker of commitRun would end the run at once.
	if _, err := v1.NewNodeServiceClient(a.Operator()).Drain(a.Context(), &v1.DrainNodeRequest{Name: "w1", Reason: "its work is done"}); err != nil {
		a.T.Fatal(err)
	}
	release := make(chan struct{})
	agent := a.Worker("w2", inprocess.NewLiveSet())
	agent.Work = inprocess.BlockUntil(release, inprocess.Success(nil))
	defer agent.Start().Stop()
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Version, p.Blocks[0].URI, p.Blocks[0].Format = 5, plan.AnnotationsURI, plan.AnnotationsFormat
	req := a.Request(p)
	req.Inputs = nil
	run, err := a.Runs().Submit(a.Context(), req)
	if err != nil {
		a.T.Fatal(err)
	}
	a.WaitRunning(run.Id)
	take := func() (*v1.AnnotationSnapshot, error) {
		return v1.NewAnnotationServiceClient(agent.API).Snapshot(a.Context(), &v1.AnnotationSnapshotRequest{Run: run.Id})
	}
	first, err := take()
	if err != nil {
		a.T.Fatal(err)
	}
	a.checkRows(first.Digest)
	a.add("analytics", 1)
	if second, err := take(); err != nil || second.Digest != first.Digest {
		a.T.Errorf("the second slice of the run got %v, want %v: %v", second, first, err)
	}
	close(release)
	a.WaitSucceeded(run.Id)
	if _, err := take(); !errors.Is(err, errs.Denied) {
		a.T.Errorf("after the run: got %v, want Denied", err)
	}
	a.Eventually("the snapshot erased", func() error {
		blob, err := v1.NewArtifactServiceClient(a.Operator()).Stat(a.Context(), &v1.StatBlobRequest{Digest: first.Digest})
		if blob.GetComplete() {
			return errors.New("it is still stored")
		}
		return err
	})
}

func (a *annotator) checkRows(digest string) {
	a.T.Helper()
	content, err := a.Download(digest)
	if err != nil {
		a.T.Fatal(err)
	}
	want := slices.DeleteFunc(slices.Clone(a.want), func(x *v1.Annotation) bool { return x.Herd != "analytics" })
	lines := slices.Collect(strings.Lines(content))
	if len(lines) != len(want) {
		a.T.Fatalf("the snapshot has %d rows, want %d", len(lines), len(want))
	}
	for i, x := range want {
		var got annotation.Row
		err := json.Unmarshal([]byte(lines[i]), &got)
		record, value := x.AnnotatedDataRef.Record, x.AnnotationValue
		if x.Run == a.run && record == "id=8" {
			record, value = "id=***", `"***"`
		}
		isSame := got.ID == x.Id && got.Run == x.Run && string(got.Value) == x.AnnotationValue && got.Record == x.AnnotatedDataRef.Record && got.Time.Equal(x.Timestamp.AsTime())
		if err != nil || !isSame || got.MaskedRecord != record || string(got.MaskedValue) != value {
			a.T.Errorf("row %d is %s, want %v: %v", i, lines[i], x, err)
		}
	}
}
