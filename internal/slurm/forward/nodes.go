package forward

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// A node that has moved stays in slurm.conf, drained, so that it can move back. This file keeps that copy out of
// commands and listings.

// ownNodes returns the set of the nodes in Runink's partitions.
func (v *Invocation) ownNodes(ctx context.Context) (map[string]bool, error) {
	ctx, cancel := v.limitRetries(ctx)
	defer cancel()
	names, err := v.Queries.OwnNodes(ctx)
	return mapsx.SetOf(names), err
}

// routeNodes gives each system its part of a host list.
func (v *Invocation) routeNodes(ctx context.Context, w cmdline.Word) (route, error) {
	if strings.EqualFold(w.Value, "all") {
		return v.toBoth(), nil
	}
	nodes, err := notation.ExpandHosts(w.Value)
	if err != nil {
		return route{}, err
	}
	own, err := v.ownNodes(ctx)
	if err != nil {
		return route{}, errs.E(errs.KindOf(err), "find the system that has the nodes", "%w", err).WithHint("for Slurm's nodes, run %s/%s", v.settings.ForwardTo, v.Name)
	}
	return v.split([]list{{word: w, items: nodes}}, func(name string) bool { return own[name] }), nil
}

// onlySlurmsNodes returns the arguments with the nodes that have not moved in place of the word ALL, or nil if there are none.
func (v *Invocation) onlySlurmsNodes(ctx context.Context, all cmdline.Word) ([]string, error) {
	own, err := v.ownNodes(ctx)
	if err != nil || len(own) == 0 {
		return v.Args, err
	}
	hosts, err := v.askSlurm(ctx, "sinfo", "--all", "--noheader", "--format=%N")
	if err != nil {
		return nil, errs.Wrap("ask Slurm for its nodes", err)
	}
	nodes, err := notation.ExpandHosts(strings.TrimSpace(hosts))
	if nodes = slices.DeleteFunc(nodes, func(name string) bool { return own[name] }); err != nil || len(nodes) == 0 {
		return nil, err
	}
	args := slices.Clone(v.Args)
	args[all.Index] = strings.TrimSuffix(args[all.Index], all.Value) + notation.CompressHosts(nodes)
	return args, nil
}

// routeSinfo asks Slurm only about the nodes that it still runs. If a question fails here, it fails again in the
// listing, which reports the failure.
func (v *Invocation) routeSinfo(ctx context.Context) route {
	r := v.toBoth()
	if v.line.Has("reservation") || v.settings.Stale || !canReachSlurm() || v.namesOtherClusters() && !v.isAllOfOne(ctx) {
		return r
	}
	own, err := v.ownNodes(ctx)
	if err != nil {
		return r
	}
	if len(own) == 0 && len(v.settings.OwnPartitions) == 0 {
		return v.toSlurm()
	}
	partitions, err := v.slurmPartitions(ctx)
	if err != nil {
		return r
	}
	r.slurm = v.withoutNodes(partitions, own)
	return r
}

// isAllOfOne reports whether the command has --clusters=all, and Slurm's database has only one cluster.
func (v *Invocation) isAllOfOne(ctx context.Context) bool {
	cmd, err := v.slurmCommand(ctx, "sacctmgr", "--noheader", "--parsable2", "list", "clusters", "format=cluster")
	if err != nil || v.line.Text("clusters") != "all" {
		return false
	}
	cmd.Stdin, cmd.Stderr = nil, nil
	names, err := cmd.Output()
	return err == nil && len(strings.Fields(string(names))) == 1
}

// partition is a partition of Slurm.
type partition struct {
	name  string
	nodes []string
}

// slurmPartitions returns the partitions that Slurm's sinfo would list.
func (v *Invocation) slurmPartitions(ctx context.Context) (partitions []partition, err error) {
	args := []string{"--noheader", "--format=%R %N"}
	for _, flag := range []string{"all", "hide"} {
		if v.line.Has(flag) {
			args = append(args, "--"+flag)
		}
	}
	if v.line.Has("partition") {
		args = append(args, "--partition="+v.line.Text("partition"))
	}
	out, err := v.askSlurm(ctx, "sinfo", args...)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(out) {
		name, hosts, _ := strings.Cut(strings.TrimSpace(line), " ")
		nodes, err := notation.ExpandHosts(hosts)
		if err != nil {
			return nil, err
		}
		partitions = append(partitions, partition{name, nodes})
	}
	return partitions, nil
}

// withoutNodes returns arguments with which Slurm's sinfo omits the moved nodes, and the partitions that have no others.
// It returns nil if nothing is left.
func (v *Invocation) withoutNodes(partitions []partition, moved map[string]bool) []string {
	var names, nodes []string
	anyMoved := false
	for _, p := range partitions {
		remaining := slicesx.Without(p.nodes, func(name string) bool { return moved[name] })
		anyMoved = anyMoved || len(remaining) < len(p.nodes)
		if len(remaining) > 0 || len(p.nodes) == 0 && !v.isOwnPartition(p.name) {
			names, nodes = append(names, p.name), append(nodes, remaining...)
		}
	}
	if !anyMoved && len(names) == len(partitions) {
		return v.Args
	}
	if len(names) == 0 {
		return nil
	}
	if v.line.Has("nodes") {
		hosts, err := notation.ExpandHosts(v.line.Text("nodes"))
		if err != nil {
			return v.Args // The listing reports the malformed list.
		}
		wanted := mapsx.SetOf(hosts)
		nodes = slices.DeleteFunc(nodes, func(name string) bool { return !wanted[name] })
	}
	slices.SortFunc(nodes, v.Queries.Compare)
	args := v.withOption(v.Args, "--nodes="+notation.CompressHosts(slices.Compact(nodes)))
	if v.line.Has("all") || v.Getenv("SINFO_ALL") != "" { // Slurm rejects --all with --partition.
		return args
	}
	return v.withOption(args, "--partition="+strings.Join(names, ","))
}

// joinRecords appends Runink's records to Slurm's. Of a node or partition that both systems list, it keeps the record
// of the system that gets its jobs. kind is the first key of a record, or the name of its list in JSON.
func joinRecords[T any](v *Invocation, kind string, theirs, ours []T, nameOf func(T) string) []T {
	isOwn := func(string) bool { return true }
	switch kind {
	case "NodeName", "nodes":
	case "PartitionName", "partitions":
		isOwn = v.isOwnPartition
	default:
		return append(theirs, ours...)
	}
	copies := map[string]int{}
	for _, record := range slices.Concat(theirs, ours) {
		copies[nameOf(record)]++
	}
	theirs = slices.DeleteFunc(theirs, func(record T) bool { return copies[nameOf(record)] > 1 && isOwn(nameOf(record)) })
	ours = slices.DeleteFunc(ours, func(record T) bool { return copies[nameOf(record)] > 1 && !isOwn(nameOf(record)) })
	return append(theirs, ours...)
}

// splitRecords divides the output of scontrol show. All lines of a record except the first are indented or empty.
func splitRecords(text string) (records []string) {
	start, at := 0, 0
	for line := range strings.Lines(text) {
		if at > 0 && line[0] != ' ' && line[0] != '\n' {
			records, start = append(records, text[start:at]), at
		}
		at += len(line)
	}
	return append(records, text[start:])
}

// textName returns the value of a record's first key.
func textName(record string) string {
	_, rest, _ := strings.Cut(record, "=")
	for name := range strings.FieldsSeq(rest) {
		return name
	}
	return ""
}

func jsonName(record json.RawMessage) string {
	var named struct{ Name string }
	if json.Unmarshal(record, &named) != nil {
		return string(record)
	}
	return named.Name
}
