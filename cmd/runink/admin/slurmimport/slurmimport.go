// Package slurmimport applies the plans of package slurmconf to a cluster. Each step can be repeated.
package slurmimport

import (
	"context"
	"os"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/slurm/getent"
	"github.com/runink/runink/internal/slurm/slurmconf"
)

// recordsPerRequest limits the size of a request so that it fits in one Raft log entry.
const recordsPerRequest = 200

// ReadCluster returns what an import needs to know about the cluster.
func ReadCluster(ctx context.Context, api *apiclient.Client) (c slurmconf.Cluster, err error) {
	if c.Site, err = v1.NewSiteServiceClient(api).Get(ctx, &v1.GetSiteRequest{}); err != nil {
		return c, err
	}
	nodes, err := v1.NewNodeServiceClient(api).List(ctx, &v1.ListNodesRequest{})
	if err != nil {
		return c, err
	}
	if err := apiclient.RequireRelease(ctx, api); err != nil {
		return c, err
	}
	herds, err := v1.NewHerdServiceClient(api).List(ctx, &v1.ListHerdsRequest{})
	for _, h := range herds.GetHerds() {
		c.Herds = append(c.Herds, h.Name)
	}
	c.Nodes = nodes.Nodes
	return c, err
}

// HostNames returns this host's name service. Its lookups end with ctx.
func HostNames(ctx context.Context) slurmconf.NameService { return hostNames{ctx} }

type hostNames struct{ ctx context.Context }

func (h hostNames) Users(names []string) (map[string]*v1.User, error) {
	return getent.Users(h.ctx, names)
}

func (h hostNames) Groups(keys []string) (map[string]*v1.Group, error) {
	return getent.Groups(h.ctx, keys)
}

// Apply makes the changes of a plan. Each record is stored after those that it refers to.
func Apply(ctx context.Context, api *apiclient.Client, plan *slurmconf.Plan) error {
	for _, name := range plan.Herds {
		if _, err := v1.NewHerdServiceClient(api).Put(ctx, &v1.PutHerdRequest{Herd: &v1.Herd{Name: name}}); err != nil {
			return err
		}
	}
	for _, part := range inParts(plan.Site) {
		if _, err := v1.NewSiteServiceClient(api).Put(ctx, &v1.PutSiteRequest{Site: part}); err != nil {
			return err
		}
	}
	for _, req := range plan.Deletions {
		if _, err := v1.NewSiteServiceClient(api).Delete(ctx, req); err != nil {
			return err
		}
	}
	for _, req := range plan.Labels {
		if _, err := v1.NewNodeServiceClient(api).Label(ctx, req); err != nil {
			return err
		}
	}
	return ApplyUsage(ctx, api, plan)
}

func inParts(s *v1.Site) []*v1.Site {
	parts := []*v1.Site{{Partitions: s.Partitions, Qos: s.Qos, Licences: s.Licences, Priority: s.Priority, Slurm: s.Slurm}}
	for accounts := range slices.Chunk(s.Accounts, recordsPerRequest) {
		parts = append(parts, &v1.Site{Accounts: accounts})
	}
	for groups := range slices.Chunk(s.Groups, recordsPerRequest) {
		parts = append(parts, &v1.Site{Groups: groups})
	}
	for users := range slices.Chunk(s.Users, recordsPerRequest) {
		parts = append(parts, &v1.Site{Users: users})
	}
	for budgets := range slices.Chunk(s.Budgets, recordsPerRequest) {
		parts = append(parts, &v1.Site{Budgets: budgets})
	}
	return parts
}

// ApplyUsage imports the past usage of a plan whose herds and budgets exist.
func ApplyUsage(ctx context.Context, api *apiclient.Client, plan *slurmconf.Plan) error {
	if len(plan.Usage) == 0 {
		return nil
	}
	file, err := os.Stat(plan.UsageFiles[0])
	if err != nil {
		return err
	}
	for usage := range slices.Chunk(plan.Usage, recordsPerRequest) {
		if _, err := v1.NewSiteServiceClient(api).ImportUsage(ctx, &v1.ImportUsageRequest{Time: file.ModTime().Unix(), Usage: usage}); err != nil {
			return err
		}
	}
	return nil
}
