package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/local"
)

func addStateFlags(c *cobra.Command) {
	c.Long += `

For a streaming pipeline, the output also shows which state a run would keep, start afresh or lose.`
	c.Flags().String("state", "", "checkpoint directory of a local run, to compare with instead of the cluster's checkpoint")
	c.Flags().StringArrayP("param", "p", nil, "parameter for the checkpoint comparison, as NAME=VALUE (repeatable)")
}

// plansOfNextRun returns the plans that `runink run` would use for the scenarios of a file.
func plansOfNextRun(c *cobra.Command, file string) (*compile.Result, error) {
	if f := (streamFlags{state: c.Flag("state").Value.String()}); f.state != "" {
		chooser := planChooser{c: c, file: file, checkpoints: f.localCheckpoints()}
		return chooser.chooseAll(c.Context(), func() (*compile.Result, error) { return f.compile(c.Context(), c.ErrOrStderr(), file, false) })
	}
	compare := func(_ context.Context, req *v1.CompareStreamRequest) (*v1.CompareStreamResponse, error) {
		if online, err := usesCluster(c); !online {
			return nil, err
		}
		return requestComparison(c, req)
	}
	ctx := withUpstreamTables(c.Context(), c, file)
	chooser := planChooser{c: c, file: file, checkpoints: clusterCheckpoints{compare: compare, herd: c.Flag("herd").Value.String()}, forCluster: true}
	return chooser.chooseAll(ctx, func() (*compile.Result, error) {
		return compileForCluster(compile.WithInferredSources(ctx, earlierColumnsForPlan(c)), c.ErrOrStderr(), file)
	})
}

// deliveryGuarantee describes a sink's delivery guarantee. It returns "" for other blocks and for plain batch
// outputs, where the guarantee is obvious.
func deliveryGuarantee(b *plan.Block) string {
	switch {
	case b.Kind != plan.KindSink || b.Connector == nil && !b.IsStreaming():
		return ""
	case b.IsStreaming() && b.Flow.AtLeastOnce:
		return "receives each row immediately and at least once"
	case b.URI == "-" || b.Connector != nil && !b.Connector.ExactlyOnce:
		return "receives each row at least once"
	case b.IsStreaming():
		return "receives each row exactly once, after its checkpoint"
	}
	return "receives each row exactly once"
}

// printChanges shows how a run of a streaming pipeline would treat the state in the last checkpoint.
func printChanges(c *cobra.Command, w io.Writer, p *plan.Plan) error {
	if p.Stream == nil {
		return nil
	}
	flags, err := c.Flags().GetStringArray("param")
	if err != nil {
		return err
	}
	params, err := clibase.ParsePairs("--param", flags)
	if err != nil {
		return err
	}
	var last *v1.CompareStreamResponse
	if dir := c.Flag("state").Value.String(); dir != "" {
		if last, err = compareLocal(p, params, dir); err != nil {
			return err
		}
	} else if last, err = compareInCluster(c, p, params); err != nil {
		eprintf(c, "note: cannot get the pipeline's checkpoint from the cluster (use --offline to skip this): %v\n", err)
	}
	if last.GetCheckpoint() == 0 {
		return nil
	}
	fmt.Fprintf(w, "\nA run would resume from checkpoint %d.\n", last.Checkpoint)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row(t, "BLOCK", "STATE", "WHY")
	for _, x := range last.Changes {
		if x.State == checkpoint.Lost && x.Why != checkpoint.ColumnRemoved || x.Why == checkpoint.ColumnAdded {
			x.Why += "; a run requires --drop-state " + x.Block
		}
		row(t, x.Block, x.State, x.Why)
	}
	return t.Flush()
}

func layoutOf(p *plan.Plan, params map[string]string) (checkpoint.Layout, error) {
	values, err := clibase.ResolveParams(p, params)
	if err != nil {
		return checkpoint.Layout{}, err
	}
	return checkpoint.LayoutOf(p, (&model.Spec{Params: values}).Expand)
}

func compareLocal(p *plan.Plan, params map[string]string, dir string) (*v1.CompareStreamResponse, error) {
	s, err := local.ReadState(dir, p.Name)
	if s == nil {
		return nil, err
	}
	layout, err := layoutOf(p, params)
	out := &v1.CompareStreamResponse{Checkpoint: s.N}
	for _, x := range s.Changes(layout, nil) {
		out.Changes = append(out.Changes, &v1.StateChange{Block: x.Block, State: x.State, Why: x.Reason})
	}
	return out, err
}

func compareInCluster(c *cobra.Command, p *plan.Plan, params map[string]string) (*v1.CompareStreamResponse, error) {
	herd, err := herdToQuery(c, p.Herd)
	if herd == "" {
		return nil, err
	}
	layout, err := layoutOf(p, params)
	if err != nil {
		return nil, err
	}
	return requestComparison(c, comparisonOf(herd, p.Name, layout))
}

// earlierColumnsForPlan returns a function that looks up the sources' columns in the cluster's last checkpoint. If
// the cluster is unreachable, the function returns no columns and no error, because printChanges reports the problem
// later.
func earlierColumnsForPlan(c *cobra.Command) compile.InferredSourcesLookup {
	return func(pipelineHerd, pipeline string) (map[string]plan.InferredSource, error) {
		if herd, err := herdToQuery(c, pipelineHerd); err == nil && herd != "" {
			if last, err := requestComparison(c, &v1.CompareStreamRequest{Herd: herd, Name: pipeline}); err == nil {
				return earlierColumnsOf(last, nil)
			}
		}
		return nil, nil
	}
}

// herdToQuery returns the herd whose checkpoint to fetch. It returns "" with --offline, or if there is no configured
// cluster or no herd.
func herdToQuery(c *cobra.Command, pipelineHerd string) (string, error) {
	if online, err := usesCluster(c); !online {
		return "", err
	}
	return cmp.Or(pipelineHerd, c.Flag("herd").Value.String()), nil
}

// usesCluster reports whether a cluster is configured, and --offline is not set.
func usesCluster(c *cobra.Command) (bool, error) {
	if offline := c.Flag("offline"); offline != nil && offline.Value.String() == "true" {
		return false, nil
	}
	cfg, err := clientconfig.Load()
	return err == nil && cmp.Or(flagOrEnv(c, "context", envContext), cfg.Current) != "", err
}

func requestComparison(c *cobra.Command, req *v1.CompareStreamRequest) (*v1.CompareStreamResponse, error) {
	api, err := dialAPI(c)
	if err != nil {
		return nil, err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(c.Context(), 4*catalogTimeout)
	defer cancel()
	return v1.NewStreamServiceClient(api).Compare(ctx, req)
}
