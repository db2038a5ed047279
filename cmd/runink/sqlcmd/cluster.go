package sqlcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/infer"
)

// Cluster runs a query for --herd, and writes its result unless q.Preview is true.
type Cluster func(c *cobra.Command, q *ClusterQuery) error

// ClusterQuery is a compiled query for a Cluster.
type ClusterQuery struct {
	Plan      *plan.Plan
	Dir       string // where the plan's paths start
	Params    map[string]string
	Secrets   map[string][]byte // for use on this machine
	Herd, Out string            // the values of the flags
	Preview   bool
	MaxRows   int

	// For a preview, the Cluster sets Table to at most MaxRows of the result, and Counts by block name.
	Table  *infer.Table
	Counts map[string]Count

	// With WantsMarks, the Cluster sets Marked to Plan with the PII marks of its catalog.
	WantsMarks bool
	Marked     *plan.Plan
}

func (r *queryRun) runOnCluster(ctx context.Context, c *cobra.Command, q *compile.Query) error {
	if err := r.compile(ctx, c, q); err != nil {
		return err
	}
	remote := &ClusterQuery{Plan: r.compiled.Plans[0], Dir: r.workDir, Params: r.params, Secrets: q.Secrets, Herd: r.flags.herd, Out: r.flags.out, Preview: r.preview, MaxRows: r.maxRows}
	remote.WantsMarks = r.wantsMarks
	err := r.cluster(c, remote)
	r.table, r.counts, r.marked = remote.Table, remote.Counts, remote.Marked
	return err
}
