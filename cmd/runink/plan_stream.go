package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
)

func addStateFlags(c *cobra.Command) {
	c.Long += `
Of a pipeline that follows its sources it says which state a run would keep, begin or lose.`
	c.Flags().String("state", "", "compare with the checkpoint in this folder of a local run, in place of the cluster's")
	c.Flags().StringArrayP("param", "p", nil, "NAME=VALUE of a parameter, for that comparison; may be repeated")
}

// promise says how often a sink gets each row, or "" for one that is plain to see.
func promise(b *plan.Block) string {
	switch {
	case b.Kind != plan.KindSink || b.Outside == nil && !b.Endless():
		return ""
	case b.Endless() && b.Flow.AtLeastOnce:
		return "gets each row at once, and at least once"
	case b.URI == "-" || b.Outside != nil && !b.Outside.Once:
		return "gets each row at least once"
	case b.Endless():
		return "gets each row once, after its checkpoint"
	}
	return "gets each row once"
}

// printChanges shows what a run of an endless pipeline would make of the last checkpoint.
func printChanges(c *cobra.Command, w io.Writer, p *plan.Plan) error {
	if p.Stream == nil {
		return nil
	}
	flags, err := c.Flags().GetStringArray("param")
	if err != nil {
		return err
	}
	params, err := pairs("--param", flags)
	if err != nil {
		return err
	}
	var last *v1.CompareStreamResponse
	if dir := c.Flag("state").Value.String(); dir != "" {
		if last, err = compareHere(p, params, dir); err != nil {
			return err
		}
	} else if last, err = compareInCluster(c, p, params); err != nil {
		fmt.Fprintf(c.ErrOrStderr(), "note: the cluster was not asked for the pipeline's checkpoint (--offline skips it): %v\n", err)
	}
	if last.GetCheckpoint() == 0 {
		return nil
	}
	fmt.Fprintf(w, "\nA run goes on from checkpoint %d.\n", last.Checkpoint)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row(t, "BLOCK", "STATE", "WHY")
	for _, x := range last.Changes {
		if x.State == checkpoint.Lost {
			x.Why += "; a run needs --drop-state " + x.Block
		}
		row(t, x.Block, x.State, x.Why)
	}
	return t.Flush()
}

func layoutOf(p *plan.Plan, params map[string]string) (checkpoint.Layout, error) {
	values, err := resolve(p, params)
	if err != nil {
		return checkpoint.Layout{}, err
	}
	return checkpoint.LayoutOf(p, (&model.Spec{Params: values}).Expand)
}

func compareHere(p *plan.Plan, params map[string]string, dir string) (*v1.CompareStreamResponse, error) {
	s, err := engine.ReadState(dir, p.Name)
	if s == nil {
		return nil, err
	}
	layout, err := layoutOf(p, params)
	out := &v1.CompareStreamResponse{Checkpoint: s.N}
	for _, x := range s.Changes(layout, nil) {
		out.Changes = append(out.Changes, &v1.StateChange{Block: x.Block, State: x.State, Why: x.Why})
	}
	return out, err
}

func compareInCluster(c *cobra.Command, p *plan.Plan, params map[string]string) (*v1.CompareStreamResponse, error) {
	req := &v1.CompareStreamRequest{Name: p.Name}
	var err error
	if req.Herd, err = herdToAsk(c, p.Herd); req.Herd == "" {
		return nil, err
	}
	layout, err := layoutOf(p, params)
	if err != nil {
		return nil, err
	}
	for _, block := range slices.Sorted(maps.Keys(layout.States)) {
		req.States = append(req.States, &v1.BlockLayout{Block: block, Shape: layout.States[block].Shape, Fields: layout.States[block].Fields})
	}
	for _, block := range slices.Sorted(maps.Keys(layout.Outputs)) {
		req.Outputs = append(req.Outputs, &v1.OutputLayout{Block: block, Uri: layout.Outputs[block].URI, Columns: layout.Outputs[block].Columns})
	}
	return askToCompare(c, req)
}

// foundForPlan goes on without a cluster that does not answer, which printChanges reports.
func foundForPlan(c *cobra.Command) compile.Earlier {
	return func(named, pipeline string) (map[string]plan.Found, error) {
		if herd, err := herdToAsk(c, named); err == nil && herd != "" {
			if last, err := askToCompare(c, &v1.CompareStreamRequest{Herd: herd, Name: pipeline}); err == nil {
				return foundOf(last, nil)
			}
		}
		return nil, nil
	}
}

// herdToAsk returns "" without a configured cluster or without a herd.
func herdToAsk(c *cobra.Command, named string) (string, error) {
	cfg, err := loadClientConfig()
	if err != nil || c.Flag("offline").Value.String() == "true" || cmp.Or(flagOrEnv(c, "context", envContext), cfg.Current) == "" {
		return "", err
	}
	return cmp.Or(named, c.Flag("herd").Value.String()), nil
}

func askToCompare(c *cobra.Command, req *v1.CompareStreamRequest) (*v1.CompareStreamResponse, error) {
	api, err := dialAPI(c)
	if err != nil {
		return nil, err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(c.Context(), 4*catalogPatience)
	defer cancel()
	return v1.NewStreamServiceClient(api).Compare(ctx, req)
}
