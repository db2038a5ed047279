package jobs

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

// minMemory is what a job gets at least: its first process and a shell must fit.
const minMemory = 48 << 20

// ListPartitions implements JobService.
func (s *server) ListPartitions(ctx context.Context, req *v1.ListPartitionsRequest) (*v1.ListPartitionsResponse, error) {
	v, who, err := s.open(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	cluster, _, clusterErr := identity.ReadCluster(v)
	all, partitionErr := site.Partitions(v)
	nodes, nodeErr := s.runs.Nodes(v)
	out := &v1.ListPartitionsResponse{Cluster: cluster.Name, Caller: who.user}
	for _, p := range all {
		out.Partitions = append(out.Partitions, &v1.PartitionNodes{Partition: p, Nodes: nodesOf(p, nodes, p.Selector, runs.LabelJobs)})
	}
	return out, cmp.Or(clusterErr, partitionErr, nodeErr)
}

// milliPerCPU returns what one CPU of a job gets. Each node keeps a little processor time for itself. That is spread over
// the CPUs of the partition's largest node, so that a job can have all of them.
func milliPerCPU(p *v1.Partition, nodes []*v1.Node) int64 {
	largest := int64(1)
	for _, n := range nodes {
		if scheduler.HasLabel(n.Labels, p.Selector) && scheduler.HasLabel(n.Labels, runs.LabelJobs) {
			largest = max(largest, n.Capacity.GetMilliCpu())
		}
	}
	return largest / ((largest + p.MilliCpu - 1) / p.MilliCpu)
}

// nodesOf returns the nodes that have all labels, with their CPUs as a partition counts them.
func nodesOf(p *v1.Partition, nodes []*v1.Node, labels ...string) (out []*v1.JobNode) {
	unit := milliPerCPU(p, nodes)
	for _, n := range nodes {
		if slices.ContainsFunc(labels, func(l string) bool { return !scheduler.HasLabel(n.Labels, l) }) {
			continue
		}
		cpus := n.Capacity.GetMilliCpu() / unit
		free := max(0, n.Capacity.GetMilliCpu()-n.Allocated.GetMilliCpu()) / unit
		out = append(out, &v1.JobNode{
			Name: n.Name, State: n.State, Reason: n.DrainReason, Labels: n.Labels,
			Cpus: int32(cpus), AllocatedCpus: int32(cpus - free), Memory: n.Capacity.GetMemory(), AllocatedMemory: n.Allocated.GetMemory(),
		})
	}
	return out
}

// partitionOf returns the partition of a job, and applies its time limit.
func partitionOf(v barn.View, spec *v1.JobSpec) (*v1.Partition, error) {
	all, err := site.Partitions(v)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(all, func(p *v1.Partition) bool { return p.Name == spec.Partition || spec.Partition == "" && p.IsDefault })
	switch {
	case at < 0 && spec.Partition == "":
		return nil, errs.E(errs.Invalid, "", "there is no default partition").WithHint("name one that `sinfo` lists; an operator adds one with `runink partition put`")
	case at < 0:
		return nil, errs.E(errs.Invalid, "", "there is no partition %q", spec.Partition).WithHint("`sinfo` lists the partitions")
	}
	p := all[at]
	spec.Partition, spec.TimeLimitSeconds = p.Name, cmp.Or(spec.TimeLimitSeconds, p.MaxTimeSeconds)
	if p.MaxTimeSeconds > 0 && spec.TimeLimitSeconds > p.MaxTimeSeconds {
		return nil, errs.E(errs.Invalid, "", "partition %s allows at most %s", p.Name, time.Duration(p.MaxTimeSeconds)*time.Second).
			WithHint("lower --time, or choose another partition")
	}
	return p, nil
}

// size decides what each task of a job gets, and refuses more than any node or the herd's quota has.
func (s *server) size(v barn.View, r *record) error {
	spec := r.Spec
	p, err := partitionOf(v, spec)
	if err != nil {
		return err
	}
	all, err := s.runs.Nodes(v)
	if err != nil {
		return err
	}
	r.Labels = append([]string{p.Selector, runs.LabelJobs}, spec.Labels...)
	nodes := nodesOf(p, all, r.Labels...)
	if len(nodes) == 0 {
		return errs.E(errs.Invalid, "", "no node has the labels %s", strings.Join(r.Labels, ", ")).WithHint("`sinfo -N -l` lists the nodes")
	}
	largest := slices.MaxFunc(nodes, func(a, b *v1.JobNode) int { return cmp.Compare(a.Cpus, b.Cpus) })
	cpus := int64(max(spec.Tasks, 1)) * int64(max(spec.CpusPerTask, 1))
	if cpus > int64(largest.Cpus) {
		return errs.E(errs.Invalid, "", "the job needs %d CPUs, and the largest node of partition %s has %d", cpus, p.Name, largest.Cpus).
			WithHint("ask for fewer; a job runs on one node")
	}
	r.CPUs, r.Memory = int32(cpus), max(minMemory, cmp.Or(spec.Memory, cpus*cmp.Or(spec.MemoryPerCpu, p.MemoryPerCpu)))
	if spec.Exclusive {
		r.CPUs = cmp.Or(largestReady(nodes, r.CPUs), largest.Cpus)
	}
	r.MilliCPU = int64(r.CPUs) * milliPerCPU(p, all)
	nodes = slices.DeleteFunc(nodes, func(n *v1.JobNode) bool { return n.Cpus < r.CPUs })
	byMemory := func(a, b *v1.JobNode) int { return cmp.Compare(a.Memory, b.Memory) }
	if spec.Memory < 0 {
		r.Memory = slices.MinFunc(nodes, byMemory).Memory
	}
	if most := slices.MaxFunc(nodes, byMemory).Memory; r.Memory > most {
		return errs.E(errs.Invalid, "", "the job needs %d MiB of memory, and the nodes of partition %s have at most %d MiB", r.Memory>>20, p.Name, most>>20).
			WithHint("lower --mem")
	}
	quota, _, err := identity.ReadHerd(v, spec.Herd)
	if quota.MilliCPU > 0 && r.MilliCPU > quota.MilliCPU || quota.Memory > 0 && r.Memory > quota.Memory {
		return errs.E(errs.Exhausted, "", "the job needs more than the whole quota of account %s", spec.Herd).
			WithHint("ask for less, or have an operator raise the quota with `runink herd put %s`", spec.Herd)
	}
	return err
}

// largestReady returns the most CPUs that a ready node has, or 0 if none has at least that many.
func largestReady(nodes []*v1.JobNode, least int32) (cpus int32) {
	for _, n := range nodes {
		if n.State == runs.NodeReady && n.Cpus >= least {
			cpus = max(cpus, n.Cpus)
		}
	}
	return cpus
}
