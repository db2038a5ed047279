package slurm

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
)

// withAccountNames replaces each herd in the cluster's responses with its Slurm name, such as chem_lab. The commands
// then show, filter and sort by the names that users know. The cluster accepts those names in requests.
type withAccountNames struct{ v1.JobServiceClient }

// accountNames holds Slurm names by herd.
type accountNames map[string]string

func (n accountNames) rename(herd *string) { *herd = cmp.Or(n[*herd], *herd) }

func (n accountNames) renameAll(herds []string) {
	for i := range herds {
		n.rename(&herds[i])
	}
}

func (n accountNames) renameJobs(jobs []*v1.Job) {
	for _, j := range jobs {
		if j.Spec != nil {
			n.rename(&j.Spec.Herd)
		}
		n.renameJobs(j.EarlierAttempts)
	}
}

// List implements v1.JobServiceClient.
func (c withAccountNames) List(ctx context.Context, req *v1.ListJobsRequest, opts ...grpc.CallOption) (grpc.ServerStreamingClient[v1.ListJobsResponse], error) {
	stream, err := c.JobServiceClient.List(ctx, req, opts...)
	return &renamedListing{ServerStreamingClient: stream}, err
}

type renamedListing struct {
	grpc.ServerStreamingClient[v1.ListJobsResponse]
	names accountNames
}

// Recv implements grpc.ServerStreamingClient.
func (l *renamedListing) Recv() (*v1.ListJobsResponse, error) {
	m, err := l.ServerStreamingClient.Recv()
	if l.names == nil {
		l.names = m.GetAccountNames()
	}
	if len(l.names) > 0 {
		l.names.renameJobs(m.GetJobs())
		l.names.renameJobs(m.GetBrief().GetKinds())
	}
	return m, err
}

// Priorities implements v1.JobServiceClient.
func (c withAccountNames) Priorities(ctx context.Context, req *v1.JobPrioritiesRequest, opts ...grpc.CallOption) (*v1.JobPrioritiesResponse, error) {
	resp, err := c.JobServiceClient.Priorities(ctx, req, opts...)
	for _, s := range resp.GetShares() {
		accountNames(resp.AccountNames).rename(&s.Herd)
	}
	return resp, err
}

// ListPartitions implements v1.JobServiceClient.
func (c withAccountNames) ListPartitions(ctx context.Context, req *v1.ListPartitionsRequest, opts ...grpc.CallOption) (*v1.ListPartitionsResponse, error) {
	site, err := c.JobServiceClient.ListPartitions(ctx, req, opts...)
	names := accountNames(site.GetAccountNames())
	if len(names) == 0 {
		return site, err
	}
	for _, x := range site.Partitions {
		names.renameAll(x.Partition.Herds)
		names.renameAll(x.Partition.Rules.GetDenyHerds())
	}
	for _, u := range append([]*v1.User{site.Caller}, site.Users...) {
		names.renameAll(u.GetHerds())
		for _, a := range u.GetAccess().GetAssociations() {
			names.rename(&a.Herd)
		}
	}
	for _, r := range site.Reservations {
		names.renameAll(r.Herds)
	}
	for _, a := range site.Accounts {
		names.rename(&a.Name)
	}
	for _, b := range site.Budgets {
		if herd, user, _ := job.BudgetScope(b.Name); names[herd] != "" {
			b.Name = job.BudgetName(names[herd], user)
		}
	}
	return site, err
}
