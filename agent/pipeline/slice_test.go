package pipeline

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

type fakeNode struct{ workload.Node }

func (fakeNode) Name() string { return "n1" }

// fakeAttempt has a directory, and records the detail of the last report.
type fakeAttempt struct {
	workload.Attempt
	dir, detail string
}

func (*fakeAttempt) ID() string                             { return "r-s-1" }
func (t *fakeAttempt) Dir() string                          { return t.dir }
func (*fakeAttempt) Key() (run, slice string, epoch uint64) { return "r", "s", 1 }
func (*fakeAttempt) Log() *slog.Logger                      { return slog.New(slog.DiscardHandler) }
func (t *fakeAttempt) Report(_, detail string)              { t.detail = detail }

func sliceIn(dir string) pipelineSlice {
	return pipelineSlice{Attempt: &fakeAttempt{dir: dir}, node: fakeNode{}, runner: &Runner{}}
}

// stalledBlobs stalls every download until it is cancelled.
type stalledBlobs struct{ workload.Blobs }

func (stalledBlobs) Fetch(_ context.Context, _ *slog.Logger, _ *apiv1.DownloadBlobRequest, _ io.Writer, onStall func(error)) error {
	onStall(errs.E(errs.Exhausted, "", "the node's disk is full"))
	return context.Canceled
}

// A slice that is waiting for disk space reports the reason. Otherwise it would stay in "preparing" forever with no
// explanation.
func TestStalledDownloadIsReported(t *testing.T) {
	at := &fakeAttempt{}
	s := pipelineSlice{Attempt: at, runner: &Runner{Blobs: stalledBlobs{}}}
	if err := s.fetch(t.Context(), "sha256:x", 0, io.Discard); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if !strings.Contains(at.detail, "disk is full") {
		t.Errorf("status detail = %q, want \"disk is full\"", at.detail)
	}
}
