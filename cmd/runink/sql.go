package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/sqlcmd"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/local"
)

func newSQLCmd() *cobra.Command {
	c := sqlcmd.New(runQueryOnCluster)
	addClientFlags(c)
	addListenFlags(c)
	c.PreRun = func(c *cobra.Command, _ []string) {
		if herd := c.Flag("herd").Value.String(); herd != "" {
			c.SetContext(withClusterTables(c.Context(), c, herd))
		}
	}
	return c
}

// runQueryOnCluster implements sqlcmd.Cluster.
func runQueryOnCluster(c *cobra.Command, q *sqlcmd.ClusterQuery) error {
	ctx, p := c.Context(), q.Plan
	filesOnly := *p
	filesOnly.Blocks = slicesx.Without(p.Blocks, func(b plan.Block) bool { return b.ManagedTable() != "" })
	paths, err := local.Paths(&filesOnly, q.Dir, q.Params, nil) // The download must not overwrite an input.
	if err != nil {
		return err
	}
	api, err := dialAPI(c)
	if err != nil {
		return err
	}
	defer api.Close()
	run, err := submitQuery(c, api, q)
	sink := p.Find(compile.QuerySink)
	if err != nil || sink.Connector != nil || sink.ManagedTable() != "" {
		return err
	}
	if q.WantsMarks {
		if q.Marked, err = planOfRun(ctx, api, run); err != nil {
			return err
		}
	}
	out, err := outputOf(run, sink.Name)
	if err != nil {
		return err
	}
	fetch := func(w io.Writer) error { return fetchOutput(ctx, api, run, out, noteMasks(c), w) }
	q.Counts = map[string]sqlcmd.Count{}
	for name, n := range run.Counts {
		q.Counts[name] = sqlcmd.Count{Rows: n.GetOut(), BusyMicros: n.GetBusyMicros()}
	}
	switch {
	case q.Preview && q.MaxRows == 0:
		q.Table = &infer.Table{Fields: p.Schemas[sink.In[0]].Fields, Sampled: int(run.Counts[sink.Name].GetIn())}
		return nil
	case q.Preview:
		return readFetched(fetch, func(in io.Reader) (err error) {
			q.Table, err = infer.Read(in, sink.Format, plan.ReadOptions{}, q.MaxRows)
			return err
		})
	case q.Out == "", q.Out == "-":
		return fetch(c.OutOrStdout())
	}
	if run, err = v1.NewRunServiceClient(api).Get(ctx, &v1.GetRunRequest{Id: run.Id}); err != nil { // A watch does not say which outputs are public.
		return err
	}
	if out, err = outputOf(run, sink.Name); err != nil {
		return err
	}
	if len(sink.Files) > 0 {
		root, err := files.RootOf(sink, q.Dir, q.Params)
		if err != nil {
			return err
		}
		return fetchFiles(&clusterCmd{Command: c, Client: api}, run, out, root.Dir)
	}
	return fetchTo(c, paths[sink.Name], modeOf(out), fetch)
}

// planOfRun returns the plan that the cluster has run, which has the marks of its catalog.
func planOfRun(ctx context.Context, api *apiclient.Client, run *v1.Run) (*plan.Plan, error) {
	var marked *bundle.Bundle
	err := readFetched(func(w io.Writer) error { return fetchBlob(ctx, api, run.Id, run.BundleDigest, w) },
		func(r io.Reader) (err error) {
			marked, err = bundle.Read(r)
			return err
		})
	if err != nil {
		return nil, errs.Wrap("read the plan of run "+run.Id, err)
	}
	return marked.Plan, nil
}

// submitQuery returns the run once it has succeeded. An interrupt cancels the run.
func submitQuery(c *cobra.Command, api *apiclient.Client, q *sqlcmd.ClusterQuery) (*v1.Run, error) {
	ctx := c.Context()
	open := func() (*bundleFile, error) {
		return temporaryBundle(func(out string) (*builtBundle, error) {
			recordOrigins(ctx, c.ErrOrStderr(), q.Plan, q.Secrets)
			return writeBundle(ctx, q.Plan, q.Dir, out, nil)
		})
	}
	req, err := prepareBundle(c, api, q.Dir, open, runFlags{herd: q.Herd}, func(_ *plan.Plan, params, _ map[string]string) error {
		maps.Copy(params, q.Params)
		return nil
	})
	if err != nil {
		return nil, err
	}
	run, err := submitRun(c, api, req)
	if err != nil {
		return nil, err
	}
	eprintLine(c, "run", run.Id)
	return awaitQuery(ctx, api, run, c.ErrOrStderr())
}

// awaitQuery prints why a run is waiting, and cancels it if ctx ends first.
func awaitQuery(ctx context.Context, api *apiclient.Client, run *v1.Run, progress io.Writer) (*v1.Run, error) {
	shown := ""
	last, err := followRun(ctx, api, run.Id, func(now *v1.Run) error {
		if now.Reason != "" && now.Reason != shown && !finalState(now.State) {
			shown = now.Reason
			fmt.Fprintf(progress, "%s: %s\n", now.State, now.Reason)
		}
		return nil
	})
	if err != nil && ctx.Err() != nil {
		const cancelTimeout = 10 * time.Second
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
		defer cancel()
		if last, err = v1.NewRunServiceClient(api).Cancel(cleanup, &v1.CancelRunRequest{Id: run.Id}); err != nil {
			return nil, errs.E(errs.KindOf(err), "cancel run "+run.Id, "%w", err).WithHint("runink stop %s", run.Id)
		}
	}
	if err != nil {
		return nil, err
	}
	return last, runError(last)
}
