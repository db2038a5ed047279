package main

import (
	"context"
	"io"
	"path/filepath"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/sqlendpoint"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/compile"
)

// runQuery implements sqlendpoint.Config.RunOnCluster. Unlike `runink sql --herd`, it uploads no inputs.
func (a *anonymousConn) runQuery(ctx context.Context, q sqlendpoint.ClusterRun) error {
	const op = "run the query"
	if p := q.Plan; p == nil || p.Validate() != nil || p.Native || len(p.StepFiles()) > 0 {
		return errs.E(errs.Internal, op, "the plan is not that of a query")
	}
	api, err := a.current()
	if err != nil {
		return err
	}
	b, err := temporaryBundle(func(out string) (*builtBundle, error) { return writeBundle(ctx, q.Plan, filepath.Dir(out), out, nil) })
	if err != nil {
		return err
	}
	defer b.close()
	req := &v1.SubmitRunRequest{RequestId: apiclient.NewRequestID(), Herd: q.Herd, Params: q.Params}
	if req.BundleDigest, _, err = newUploader(api, q.Herd, io.Discard).file(ctx, "bundle", b.path); err != nil {
		return err
	}
	// A run that was submitted can be cancelled only if its ID arrives.
	run, err := v1.NewRunServiceClient(api).Submit(context.WithoutCancel(ctx), req)
	if err != nil {
		return err
	}
	if run, err = awaitQuery(ctx, api, run, io.Discard); err != nil {
		return err
	}
	out, err := outputOf(run, compile.QuerySink)
	if err != nil {
		return err
	}
	if out.Bytes > q.MaxBytes {
		return errs.E(errs.Exhausted, op, "the result has %s, but the limit is %s", units.HumanSize(out.Bytes), units.Size(q.MaxBytes)).
			WithHint("select fewer rows, or download them with `runink artifact get %s/%s`", run.Id, out.Block)
	}
	return fetchOutput(ctx, api, run, out, func([]string) {}, q.Output)
}
