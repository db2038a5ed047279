package jobs

import (
	"cmp"
	"context"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/slurm/job"
)

// ListPartitions implements JobService.
func (s *server) ListPartitions(ctx context.Context, req *v1.ListPartitionsRequest) (*v1.ListPartitionsResponse, error) {
	v, who, err := s.viewAndCallerOrGuest(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	cluster, _, clusterErr := identity.ReadCluster(v)
	out := &v1.ListPartitionsResponse{Cluster: cluster.Name, Caller: who.user}
	if err := cmp.Or(clusterErr, addSlurmSettings(v, out)); err != nil || req.GetBrief() {
		return out, err
	}
	slot, err := s.slots.acquire(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	defer slot.release()
	now := time.Now()
	all, partitionErr := site.Partitions(v)
	reservations, reservationErr := site.Reservations(v, now)
	licences, licenceErr := site.Licences(v)
	used, usedErr := model.LicencesInUse(v)
	nodes, nodeErr := s.runs.Nodes(v)
	out.Reservations, out.Licences, out.LicencesUsed = reservations, licences, map[string]int64{}
	for _, l := range licences {
		out.LicencesUsed[l.Name] = used.Get(scheduler.Licence + l.Name)
	}
	reserved := map[string]*v1.Reservation{}
	for _, r := range reservations {
		for _, name := range r.Nodes {
			if r.Start <= now.Unix() && !reserved[name].GetMaintenance() {
				reserved[name] = r
			}
		}
	}
	for _, p := range all {
		members := s.nodesOf(p, nodes, reserved)
		if len(members) > 0 || !site.Forwards(out.Slurm, p) {
			out.Partitions = append(out.Partitions, &v1.PartitionNodes{Partition: p, Nodes: members})
		}
	}
	var namesErr error
	out.AccountNames, namesErr = site.AccountNames(v)
	if err := cmp.Or(namesErr, markHidden(v, who, out.Partitions)); err != nil {
		return nil, err
	}
	add := addAccounts
	if who.user == nil && req.GetUsers() {
		add = addAllUsers
	}
	return out, cmp.Or(partitionErr, reservationErr, licenceErr, usedErr, nodeErr, add(v, out), addBudgets(v, who, req, out))
}

// addBudgets adds the budgets of the herds that the caller may see, and of the QOS in out.
func addBudgets(v barn.View, who caller, req *v1.ListPartitionsRequest, out *v1.ListPartitionsResponse) error {
	if !req.GetUsers() {
		return nil
	}
	all, err := site.Budgets(v, time.Now())
	out.Budgets = slices.DeleteFunc(all, func(b *v1.Budget) bool {
		herd, user, qos := job.BudgetScope(b.Name)
		return !who.canSeeUsageOf(user) || !who.canSeeHerd(herd) && !slices.ContainsFunc(out.Qos, func(q *v1.QOS) bool { return q.Name == qos })
	})
	return err
}

// addAllUsers adds all accounts, QOS and users to out. For users, it includes only the fields that affect
// scheduling.
func addAllUsers(v barn.View, out *v1.ListPartitionsResponse) error {
	all, err := site.Read(v)
	out.Accounts, out.Qos = all.GetAccounts(), all.GetQos()
	for _, u := range all.GetUsers() {
		out.Users = append(out.Users, &v1.User{Name: u.Name, Herds: u.Herds, Shares: u.Shares, Limits: u.Limits, Access: u.Access})
	}
	return err
}

// addAccounts adds the caller's accounts and their QOS.
func addAccounts(v barn.View, out *v1.ListPartitionsResponse) error {
	var names []string
	for _, herd := range out.Caller.GetHerds() {
		account, err := site.Account(v, herd)
		if err != nil {
			return err
		}
		if account != nil {
			out.Accounts, names = append(out.Accounts, account), append(names, account.Qos...)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		qos, err := site.QOS(v, name)
		if err != nil {
			return err
		}
		if qos != nil {
			out.Qos = append(out.Qos, qos)
		}
	}
	return nil
}

// milliPerCPU returns the millicores that a job gets for one CPU. Each node reserves a little CPU time for itself.
// That overhead is spread over the CPUs of the partition's largest node, so that a job can still request every CPU
// of that node.
func milliPerCPU(p *v1.Partition, hosts []runs.Host) int64 {
	largest := int64(1)
	for _, h := range hosts {
		if site.InPartition(p, h.Labels) {
			largest = max(largest, h.Allocatable.MilliCPU)
		}
	}
	return largest / ((largest + p.MilliCpu - 1) / p.MilliCpu)
}

func (s *server) nodesOf(p *v1.Partition, nodes []*v1.Node, reserved map[string]*v1.Reservation) []*v1.JobNode {
	out := PartitionNodes(p, nodes)
	for _, n := range out {
		n.Reservation, n.Maintenance, n.Load = reserved[n.Name].GetName(), reserved[n.Name].GetMaintenance(), s.usage.loadOf(n.Name)
	}
	return out
}

// PartitionNodes returns the nodes of a partition, with their CPUs as the partition counts them. It sets neither
// reservations nor load.
func PartitionNodes(p *v1.Partition, nodes []*v1.Node) (out []*v1.JobNode) {
	hosts := make([]runs.Host, len(nodes))
	for i, n := range nodes {
		hosts[i] = runs.Host{Labels: n.Labels, Allocatable: scheduler.Resources{MilliCPU: n.Capacity.GetMilliCpu()}}
	}
	unit := milliPerCPU(p, hosts)
	for _, n := range nodes {
		if n.State == model.NodeControl || !site.InPartition(p, n.Labels) {
			continue
		}
		cpus := n.Capacity.GetMilliCpu() / unit
		free := max(0, n.Capacity.GetMilliCpu()-n.Allocated.GetMilliCpu()) / unit
		state, reason := n.State, n.DrainReason
		if state == model.NodeReady && p.Subnet != "" && !scheduler.InSubnet(n.Addresses, p.Subnet) {
			state, reason = model.NodeUnhealthy, "no address in "+p.Subnet
		}
		out = append(out, &v1.JobNode{
			Name: n.Name, State: state, Reason: reason, Labels: n.Labels,
			Cpus: int32(cpus), AllocatedCpus: int32(cpus - free), Memory: n.Capacity.GetMemory(), AllocatedMemory: n.Allocated.GetMemory(),
			Named: n.Capacity.GetNamed(), AllocatedNamed: n.Allocated.GetNamed(), Scratch: n.Capacity.GetDisk(),
		})
	}
	return out
}
