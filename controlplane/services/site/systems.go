package site

import (
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/arch"
)

// Systems holds the systems (root file systems for jobs), keyed by name. Package systems writes this table. A
// restore keeps the current values of the keys under Prefix. This table is outside Prefix, because the systems must
// instead be restored from the backup, together with their blobs.
const Systems barn.Table[*v1.System] = "/system/"

// System returns the system with the given name.
//
// Errors: NotFound.
func System(r barn.Reader, name string) (*v1.System, error) {
	s, ok, err := Systems.Get(r, name)
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "", "system %.80q not found", name).WithHint("list the systems with `runink system list`, or add one with `runink system put`")
	}
	return s, err
}

// SystemForPipelines returns the current version of a system, and label selectors for the nodes on which a herd's
// pipelines may use it. These are the nodes of the herd's partitions with that system. Only they prefetch the system and
// reserve space for it, and a user must not make another node run its health hook.
//
// Errors: NotFound, Denied.
func SystemForPipelines(r barn.Reader, herd, name string) (*v1.SystemVersion, []string, error) {
	s, err := System(r, name)
	if err != nil {
		return nil, nil, err
	}
	all, err := Partitions(r)
	if err != nil {
		return nil, nil, err
	}
	all = slices.DeleteFunc(all, func(p *v1.Partition) bool {
		return p.System != name || !AdmitsHerd(p, herd)
	})
	if len(all) == 0 {
		return nil, nil, errs.E(errs.Denied, "", "no partition that herd %s may use has the system %s", herd, name).
			WithHint("ask an operator to run `runink partition put NAME --system %s --nodes-with LABEL`", name)
	}
	var selectors []string
	for _, p := range all {
		if (p.Arch == arch.ARM64) == (all[0].Arch == arch.ARM64) {
			selectors = append(selectors, p.Selector)
		}
	}
	union := &v1.Partition{System: name, Arch: all[0].Arch, Selector: strings.Join(selectors, "|")}
	return s.Current, model.OnOneArch(NodeLabels(union)), nil
}

// Versions returns a system's retained versions.
func Versions(s *v1.System) []*v1.SystemVersion {
	return slices.DeleteFunc([]*v1.SystemVersion{s.Current, s.Next, s.Previous}, func(v *v1.SystemVersion) bool { return v == nil })
}

// NodeLabels returns the label selectors that a partition's nodes must match. If the partition has a system (root
// file system), its nodes must support systems. Otherwise its jobs use the host's own directories, so its nodes must
// have feature.NodeJobs.
func NodeLabels(p *v1.Partition) []string {
	labels := []string{p.Selector, feature.NodeSystems}
	if p.System == "" {
		labels[1] = feature.NodeJobs
	}
	if p.Arch == arch.ARM64 {
		labels = append(labels, model.LabelARM64)
	}
	return labels
}

// InPartition reports whether a node with these labels belongs to a partition.
func InPartition(p *v1.Partition, labels map[string]string) bool {
	return !slices.ContainsFunc(model.OnOneArch(NodeLabels(p)), func(label string) bool { return !scheduler.HasLabel(labels, label) })
}
