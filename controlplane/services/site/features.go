package site

import (
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/feature"
)

// CheckFeatures returns errs.Unimplemented if a cluster with the given state version would drop a setting in s.
func CheckFeatures(s *v1.Site, stateVersion uint16) error {
	anyPartition := func(uses func(*v1.Partition) bool) bool { return slices.ContainsFunc(s.GetPartitions(), uses) }
	for _, setting := range []struct {
		name  string
		needs feature.Feature
		used  bool
	}{
		{"setting a partition's system", feature.PartitionSettings, anyPartition(func(p *v1.Partition) bool { return p.System != "" })},
		{"setting a partition's network or user namespaces", feature.PartitionSettings, anyPartition(func(p *v1.Partition) bool { return p.Network != "" || p.UserNamespaces })},
		{"putting idle workers to sleep", feature.PartitionSettings, anyPartition(func(p *v1.Partition) bool { return p.SleepAfterSeconds > 0 || p.KeepAwake > 0 })},
		{"setting a partition's architecture", feature.PartitionSettings, anyPartition(func(p *v1.Partition) bool { return p.Arch != "" })},
		{"enabling RDMA in a partition", feature.PartitionSettings, anyPartition((*v1.Partition).GetRdma)},
		{"setting per-user limits", feature.UserSettings, slices.ContainsFunc(s.GetUsers(), func(u *v1.User) bool { return u.Limits != nil })},
		{"naming a group", feature.UserSettings, len(s.GetGroups()) > 0},
		{"a budget or submit filter", feature.Budgets, len(s.GetBudgets())+len(s.GetFilters()) > 0},
		{NodeFeature(s), feature.SiteStorage, NodeFeature(s) != ""},
		{"setting a partition's outage policy", feature.OutagePolicies, anyPartition(func(p *v1.Partition) bool { return p.OutagePolicy != "" || p.OutageTimeoutSeconds != 0 })},
		{"changing the Slurm settings", feature.SlurmSites, s.GetSlurm() != nil},
		{"setting a partition's rules", feature.SlurmSites, anyPartition(func(p *v1.Partition) bool { return p.Rules != nil })},
		{"setting a user's associations or directory", feature.SlurmSites, slices.ContainsFunc(s.GetUsers(), func(u *v1.User) bool { return u.Access != nil || u.Directory != nil })},
		{"giving an account other names", feature.SlurmSites, slices.ContainsFunc(s.GetAccounts(), func(a *v1.JobAccount) bool { return a.Names != nil })},
		{"setting the rules of a QOS", feature.SlurmSites, slices.ContainsFunc(s.GetQos(), func(q *v1.QOS) bool { return q.Rules != nil })},
		{"forwarding a partition", feature.SlurmSites, anyPartition((*v1.Partition).GetForward)},
		{"giving a partition a host profile", feature.SlurmSites, anyPartition(func(p *v1.Partition) bool { return p.HostProfile != nil })},
	} {
		if setting.used && !setting.needs.In(stateVersion) {
			return setting.needs.Missing(setting.name)
		}
	}
	return nil
}
