package slurm

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/forward"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// runOrForward runs a command on the systems that it concerns, and returns its exit code.
func (p *process) runOrForward(ctx context.Context, c cmdline.Command, args []string) int {
	queries := forward.Queries{OwnNodes: p.nodeNames, HasJobs: p.hasJobs, QueueFormat: queueFormat, Compare: compareNatural}
	invocation := forward.Invocation{Process: p.Process, Command: c, Args: args, Queries: queries}
	return invocation.Main(ctx)
}

func (p *process) nodeNames(ctx context.Context) (names []string, err error) {
	site, err := p.site(ctx)
	for _, partition := range site.GetPartitions() {
		for _, n := range partition.Nodes {
			names = append(names, n.Name)
		}
	}
	return names, err
}

// hasJobs reads the history only up to its first job.
func (p *process) hasJobs(ctx context.Context) (found bool, err error) {
	err = p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		stream, err := c.List(ctx, &v1.ListJobsRequest{EndedSince: timestamppb.New(time.Unix(1, 0))})
		for err == nil && !found {
			var batch *v1.ListJobsResponse
			batch, err = stream.Recv()
			found = len(batch.GetJobs()) > 0
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	return found, err
}

// showAsInSlurm adapts the partitions of a site that has come from Slurm.
func showAsInSlurm(site *v1.ListPartitionsResponse) {
	var importLabels []string
	for _, x := range site.GetPartitions() {
		p := x.Partition
		if p.Forward && site.Slurm.GetForwardTo() != "" { // Its nodes finish their jobs, and get no new ones.
			p.Rules = cmp.Or(p.Rules, &v1.PartitionRules{})
			p.Rules.Closed = true
		}
		if p.Selector == "partition-"+p.Name && site.Slurm.GetRelease() == plain.Release2411 {
			importLabels = append(importLabels, p.Selector)
		}
	}
	for _, x := range site.GetPartitions() {
		for _, n := range x.Nodes {
			maps.DeleteFunc(n.Labels, func(label, _ string) bool { return slices.Contains(importLabels, label) })
		}
	}
}
