// Package jobs implements the queue of batch jobs: job IDs, arrays, dependencies, holds and begin times.
//
// A submission is stored as one record. A job, or an element of an array, becomes a task with a run when it is
// eligible to start. Package runs provides placement, quotas, leases and fencing. The log entry that ends a run also
// records the end of the task and starts the jobs that were waiting for it. Finished tasks later move from the queue
// to the ledger, which stores accounting data compactly.
//
// A job's script and environment are sealed. The control plane releases them only to the node on which the job is
// placed. The job's owner may also read the script.
//
// Not every pending job has a run. In an array, only the first 32 pending elements have runs, and the others are
// stored as a range of indexes in one record. Likewise, if the scheduler cannot distinguish a group of jobs, only
// the first 32 have runs, and the others wait in a backlog.
package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/controlplane/services/site/filter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	cmdSubmit   = "jobs.submit"
	cmdChange   = "jobs.change"
	cmdCancel   = "jobs.cancel"
	cmdEnter    = "jobs.enter"
	cmdBegin    = "jobs.begin"
	cmdDeadline = "jobs.deadline"
	cmdMove     = "jobs.move"
)

// Service returns the definition of JobService.
func Service() service.Definition {
	nodes := service.Rule{Allow: service.NodeRoles()}
	nodesAndOperators := service.Rule{Allow: append(service.NodeRoles(), service.Operator)}
	readers := service.Rule{Allow: service.UserAndNodeRoles(), Herd: service.InHandler}
	submit := usersRule()
	submit.Submission = service.JobSubmissions
	return service.Definition{
		Desc: &v1.JobService_ServiceDesc,
		REST: v1.RegisterJobServiceHandler,
		Rules: map[string]service.Rule{
			v1.JobService_Submit_FullMethodName:         submit,
			v1.JobService_SubmitMany_FullMethodName:     nodes,
			v1.JobService_CancelMany_FullMethodName:     nodes,
			v1.JobService_Launch_FullMethodName:         nodes,
			v1.JobService_ReadScript_FullMethodName:     usersRule(),
			v1.JobService_DrainCaller_FullMethodName:    nodes,
			v1.JobService_Vouch_FullMethodName:          nodes,
			v1.JobService_Enrol_FullMethodName:          nodes,
			v1.JobService_RecordStep_FullMethodName:     nodes,
			v1.JobService_ReportUsage_FullMethodName:    nodes,
			v1.JobService_Wait_FullMethodName:           nodesAndOperators,
			v1.JobService_List_FullMethodName:           readers,
			v1.JobService_Change_FullMethodName:         usersRule(),
			v1.JobService_ListPartitions_FullMethodName: usersRule(),
			v1.JobService_Priorities_FullMethodName:     nodesAndOperators,
			v1.JobService_Explain_FullMethodName:        readers,
		},
		New:            func(h *service.Host, r *runs.Manager) any { return newServer(h, r) },
		RunCommands:    register,
		ProgramChanged: runChanged,
		SliceEnded:     sliceEnded,
		JobsDecided:    wake,
		HerdInUse:      herdInUse,
		HerdDeleted:    herdDeleted,
		FromBackup:     holdAll,
		Recovering:     skipIDs,
		// Keep the ID counter across a restore: a job with a reused ID would overwrite the output file of the
		// earlier job.
		Restoring: func(backup *barn.Tx, current barn.View) { backup.ReplaceAll(current, string(lastID)) },
	}
}

func register(reg *barn.Registry, control lifecycle.Control) {
	registerLedger(reg, control)
	reg.Handle(cmdSubmit, 1, new(sealCheck).submit)
	reg.Handle(cmdEnter, 1, barn.JSONHandler(recordAccess))
	reg.Handle(cmdChange, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, c change) (any, error) {
		return nil, c.apply(tx, m, control)
	}))
	reg.Handle(cmdCancel, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, ids []uint64) (any, error) {
		return nil, cancelAll(tx, m, control, ids)
	}))
	reg.Handle(cmdDeadline, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, ids []uint64) (any, error) {
		return nil, cancelOverdue(tx, m, control, ids)
	}), barn.Unaudited())
	reg.Handle(cmdMove, 1, barn.JSONHandler(applyMoves), barn.Unaudited())
	reg.Handle(cmdBegin, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, ids []uint64) (any, error) {
		return nil, wake(tx, m.Time, ids)
	}), barn.Unaudited())
}

type server struct {
	v1.UnimplementedJobServiceServer
	h       *service.Host
	runs    *runs.Manager
	usage   liveUsage
	hosts   hostCache
	filters filter.Cache
	briefs  briefCache
	slots   querySlots
}

func newServer(h *service.Host, r *runs.Manager) *server {
	return &server{h: h, runs: r, slots: querySlots{h.Queries}}
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.runBeginTimeLoop(ctx) })
	g.Go(func() error { return s.runLedgerLoop(ctx) })
	g.Go(func() error { return s.runMoveLoop(ctx) })
	g.Go(func() error { return s.briefs.maintain(ctx, s.h.Barn) })
	return g.Wait()
}

// Launch implements JobService. The job gets the groups and mounts that are in effect when it starts, not when it
// was submitted.
func (s *server) Launch(ctx context.Context, req *v1.LaunchJobRequest) (*v1.JobLaunch, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	run, slice, err := runs.PlacedOn(v, service.CallerOf(ctx).Node(), req.GetKey())
	if err != nil {
		return nil, err
	}
	if run.Program == nil {
		return nil, errs.E(errs.Invalid, "", "run %s is not a job", run.ID).WithField("key")
	}
	r, err := find(v, run.Program.Job)
	if err != nil {
		return nil, err
	}
	u, err := site.User(v, r.UID)
	if err != nil && !errors.Is(err, errs.Denied) {
		return nil, err
	}
	if !r.ownedBy(u) || !slices.Contains(u.Herds, r.Spec.Herd) {
		return nil, errs.E(errs.NotFound, "", "user %s was removed from account %s after the job was submitted", r.User, r.Spec.Herd)
	}
	t, _, taskErr := activeTasks.Get(v, key(r.ID, run.Program.Task))
	r = r.forIndex(t.Index)
	mounts, mountErr := site.Mounts(v, r.Spec.Herd)
	cluster, _, clusterErr := identity.ReadCluster(v)
	script, _, scriptErr := s.h.Secrets.ClusterSecret(v, r.Script)
	out := &v1.JobLaunch{Job: r.taskRow(t), Script: &v1.JobScript{}, User: u, Mounts: mounts, Cluster: cluster.Name, Routable: t.Routable}
	settings, settingsErr := site.SlurmSettings(v)
	out.SlurmRelease = settings.GetRelease()
	partitions, partitionErr := site.Partitions(v)
	for _, p := range partitions {
		if p.Name == r.Spec.Partition {
			out.MemoryPerCpu, out.OwnCpus, out.UserNamespaces, out.Rdma = p.MemoryPerCpu, p.MilliCpu == 1000, p.UserNamespaces, p.Rdma
			out.HostProfile = p.HostProfile
			// Only a job that was allocated whole nodes may use the nodes' network.
			out.Network, out.Subnet = p.Network, subnetOf(r.Labels) // the partition's subnet may have changed
			if p.Network == job.NodeNetwork && !r.WholeNodes {
				out.Network = job.OpenNetwork
			}
		}
	}
	if err := applySitePolicy(v, out, service.CallerOf(ctx).Node(), partitions); err != nil {
		return nil, err
	}
	groups, groupErr := site.GroupsOf(v, u)
	attempt, err := lifecycle.AttemptOf(v, run.ID)
	if out.Groups, err = groups, cmp.Or(partitionErr, groupErr, err); err != nil {
		return nil, err
	}
	if r.System != "" {
		if out.System, err = versionOf(v, r.System, t.System); err != nil {
			return nil, err
		}
	}
	out.Addresses, out.Share = attempt.Addresses, int32(slices.IndexFunc(run.Slices, func(s model.SliceSpec) bool { return s.Name == slice.Name }))
	return out, cmp.Or(taskErr, mountErr, clusterErr, scriptErr, settingsErr, proto.Unmarshal(script, out.Script))
}

func versionOf(v barn.View, system, digest string) (*v1.SystemVersion, error) {
	s, err := site.System(v, system)
	if err != nil {
		return nil, err
	}
	for _, version := range site.Versions(s) {
		if version.Digest == digest {
			return version, nil
		}
	}
	return nil, errs.E(errs.NotFound, "", "system %s has been replaced twice since the job was placed", system).WithHint("submit the job again")
}

// DrainCaller implements JobService.
func (s *server) DrainCaller(ctx context.Context, req *v1.DrainCallerRequest) (*v1.DrainCallerResponse, error) {
	c := service.CallerOf(ctx)
	_, err := s.runs.Drain(ctx, c.String(), "", c.Node(), true, req.GetReason())
	return &v1.DrainCallerResponse{}, err
}

// ReadScript implements JobService. Scripts can contain passwords, so only the owner may read them, not operators.
func (s *server) ReadScript(ctx context.Context, req *v1.ReadJobScriptRequest) (*v1.ReadJobScriptResponse, error) {
	identify := s.viewAndUser
	if service.CallerOf(ctx).IsNode() {
		identify = s.viewAndCaller
	}
	v, who, err := identify(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	r, err := who.find(v, req.GetId())
	switch {
	case err != nil:
		return nil, err
	case who.user == nil || !r.ownedBy(who.user):
		return nil, errs.E(errs.Denied, accessDenied, "only %s may read the script of job %d", r.User, req.GetId())
	case r.finished():
		return nil, errs.E(errs.Conflict, "", "job %d has ended, and the accounting does not store scripts", req.GetId())
	}
	var script v1.JobScript
	data, _, err := s.h.Secrets.ClusterSecret(v, r.Script)
	if err := cmp.Or(err, proto.Unmarshal(data, &script)); err != nil {
		return nil, err
	} else if len(script.Text) == 0 {
		return nil, errs.E(errs.Invalid, "", "job %d has no script", req.GetId()).WithHint("only jobs submitted with sbatch have a script")
	}
	return &v1.ReadJobScriptResponse{Text: script.Text}, nil
}
