package site

import (
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
)

// Systems has the systems by name. Package systems writes it. It lies outside Prefix, because a restore takes the systems
// from the backup, which has their blobs.
const Systems service.Table[*v1.System] = "/system/"

// System returns a system.
//
// Errors: NotFound.
func System(r service.Reader, name string) (*v1.System, error) {
	s, ok, err := Systems.Get(r, name)
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "", "there is no system %.80q", name).WithHint("`runink system list` shows them, and `runink system put` adds one")
	}
	return s, err
}

// Versions returns the versions of a system that are kept.
func Versions(s *v1.System) []*v1.SystemVersion {
	return slices.DeleteFunc([]*v1.SystemVersion{s.Current, s.Next, s.Previous}, func(v *v1.SystemVersion) bool { return v == nil })
}

// NodeLabels returns the labels that the nodes of a partition have. Without a system, jobs need the folders of a host.
func NodeLabels(p *v1.Partition) []string {
	labels := []string{p.Selector, model.LabelSystems}
	if p.System == "" {
		labels[1] = model.LabelJobs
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
