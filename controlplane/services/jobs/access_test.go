package jobs_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func partitionWith(name string, rules *v1.PartitionRules) *v1.Site {
	return &v1.Site{Partitions: []*v1.Partition{{Name: name, Selector: "runs-jobs", MemoryPerCpu: 64 << 20, MilliCpu: 1000, Rules: rules}}}
}

func (q *jobQueue) trySubmit(uid uint32, spec *v1.JobSpec) error {
	req := jobRequest(uid, spec)
	req.DryRun = true
	return inprocess.ErrOf(q.jobs.Submit(q.Context(), req))
}

func (q *jobQueue) label(node, key, value string) {
	q.T.Helper()
	q.must(inprocess.ErrOf(v1.NewNodeServiceClient(q.Operator()).Label(q.Context(), &v1.LabelNodeRequest{Name: node, Set: map[string]string{key: value}})))
}

func (q *jobQueue) stored() *v1.Site {
	q.T.Helper()
	s, err := v1.NewSiteServiceClient(q.Operator()).Get(q.Context(), &v1.GetSiteRequest{})
	q.must(err)
	return s
}

func TestPartitionRulesHoldOnUpdateAndForOldClients(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	id := q.sbatch(&v1.JobSpec{Begin: time.Now().Add(time.Hour).Unix()})
	move := func() error {
		return inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: ada, Id: id, Action: "update", Update: &v1.JobUpdate{Partition: new("guarded")}}))
	}
	for rules, want := range map[*v1.PartitionRules]string{
		{AllowGroups: []string{"wheel", "101"}}: "User's group not permitted",
		{DenyHerds: []string{"analytics"}}:      "Invalid account or account/partition",
		{AllowQos: []string{"long"}}:            "Invalid qos specification",
		{DenyQos: []string{"normal"}}:           "Invalid qos specification",
		{SubmitHosts: []string{"w1"}}:           "no jobs from this host",
		{RootOnly: true}:                        "Access/permission denied",
		{RequiresReservation: true}:             "requires a reservation",
		{Closed: true}:                          "inactive or drain",
		{MinNodes: 2}:                           "Node count specification invalid",
	} {
		q.putSite(partitionWith("guarded", rules))
		q.putSite(partitionWith("guarded", nil)) // without the newer fields
		q.expectError(q.trySubmit(ada, &v1.JobSpec{Partition: "guarded"}), want)
		q.expectError(move(), want)
	}
	q.putSite(partitionWith("guarded", &v1.PartitionRules{AllowGroups: []string{"100"}, SubmitHosts: []string{"n1"}}))
	q.must(move())
	q.putSite(partitionWith("guarded", &v1.PartitionRules{Closed: true}))
	q.mustUpdate(ada, id, "", &v1.JobUpdate{TimeLimitSeconds: new(int64(60))})
	q.expectError(q.tryPutSite(partitionWith("guarded", &v1.PartitionRules{DenyHerds: []string{"chem_lab"}})), `herd "chem_lab" not found`)
	q.putSite(partitionWith("guarded", &v1.PartitionRules{}))
	if rules := q.stored().Partitions[1].Rules; rules != nil {
		t.Errorf("empty rules left %v", rules)
	}
}

func TestPartitionDefaults(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	for _, tc := range []struct {
		rules *v1.PartitionRules
		spec  *v1.JobSpec
		want  string
	}{
		{&v1.PartitionRules{Exclusive: true}, &v1.JobSpec{}, "w1:1/2/128/0"},
		{&v1.PartitionRules{MemoryPerNode: 200 << 20}, &v1.JobSpec{}, "w1:1/1/200/0"},
		{&v1.PartitionRules{MemoryPerNode: 200 << 20}, &v1.JobSpec{MemoryPerCpu: 50 << 20}, "w1:1/1/50/0"},
		{&v1.PartitionRules{MaxMemoryPerNode: 200 << 20}, &v1.JobSpec{Memory: -1}, "w1:1/1/200/0"},
		{&v1.PartitionRules{MaxMemoryPerCpu: 100 << 20}, &v1.JobSpec{Memory: 150 << 20}, "w1:1/2/150/0"},
		{&v1.PartitionRules{MaxMemoryPerCpu: 100 << 20}, &v1.JobSpec{MemoryPerCpu: 150 << 20}, "w1:1/2/150/0"},
	} {
		q.putSite(partitionWith("sized", tc.rules))
		tc.spec.Partition, tc.spec.Name = "sized", "ok"
		q.expectShares(q.sbatch(tc.spec), "COMPLETED", tc.want)
	}
	q.putSite(partitionWith("sized", &v1.PartitionRules{MaxMemoryPerNode: 100 << 20}))
	q.expectRejected("Memory required by task", &v1.JobSpec{Partition: "sized", Memory: 101 << 20})
	q.expectRejected("at most 100 MiB", &v1.JobSpec{Partition: "sized", CpusPerTask: 2})
	q.subtest(t, "QOS of the partition", func(*testing.T) {
		q.putSite(&v1.Site{
			Qos:      []*v1.QOS{{Name: "one", MaxJobsPerUser: 1, MaxTimeSeconds: 600}, {Name: "short", MaxTimeSeconds: 60}, {Name: "free", MaxJobsPerUser: 9, Rules: &v1.QOSRules{OverridesPartition: true}}},
			Accounts: []*v1.JobAccount{{Name: "analytics", Qos: []string{"short", "free"}}},
		})
		q.putSite(partitionWith("sized", &v1.PartitionRules{Qos: "one"}))
		q.expectRejected("QOS one allows at most 10m", &v1.JobSpec{Partition: "sized", TimeLimitSeconds: 660})
		q.waitState(q.sbatch(&v1.JobSpec{Partition: "sized", TimeLimitSeconds: 600}), "RUNNING")
		q.waitState(q.sbatch(&v1.JobSpec{Partition: "sized"}), "PENDING QOSMaxJobsPerUserLimit")
		q.waitState(q.sbatch(&v1.JobSpec{Partition: "sized", Qos: "FREE"}), "RUNNING")
		q.expectError(inprocess.ErrOf(v1.NewSiteServiceClient(q.Operator()).Delete(q.Context(), &v1.DeleteFromSiteRequest{Kind: "qos", Name: "one"})), "still uses")
	})
	q.subtest(t, "pruning a partition with jobs", func(*testing.T) {
		q.putSite(partitionWith("other", nil))
		client := v1.NewConfigurationServiceClient(q.Operator())
		sections := []string{"site.partitions"}
		config, err := client.Export(q.Context(), &v1.ExportConfigurationRequest{Sections: sections})
		q.must(err)
		config.Site.Partitions = slices.DeleteFunc(config.Site.Partitions, func(p *v1.Partition) bool { return p.Name == "other" })
		prune := func() error {
			return inprocess.ErrOf(client.Apply(q.Context(), &v1.ApplyConfigurationRequest{RequestId: rand.Text(), Configuration: config, Prune: sections}))
		}
		later := time.Now().Add(24 * time.Hour).Unix()
		for _, spec := range []*v1.JobSpec{{Partition: "other"}, {Partition: "other", Begin: later}, {Partition: "sized,other", Begin: later}} {
			id := q.sbatch(spec)
			q.expectError(prune(), fmt.Sprintf("job %d still uses partition other", id))
			q.must(q.change(ada, "cancel", id, ""))
			q.waitState(id, "CANCELLED")
		}
		q.must(prune())
	})
	q.subtest(t, "job policy", func(t *testing.T) {
		q.putSite(&v1.Site{Slurm: &v1.SlurmSettings{Jobs: &v1.JobPolicy{NoRequeue: true, PrivateJobs: true}}})
		var running []string
		for _, requeue := range []bool{false, true} {
			id := q.sbatch(&v1.JobSpec{Requeue: requeue})
			q.waitState(id, "RUNNING")
			running = append(running, q.listJobs(ada, id)[0].Run)
			if spec := q.listJobs(ada, id)[0].Spec; spec.NoRequeue == requeue {
				t.Errorf("with --requeue=%t, the job has %v", requeue, spec)
			}
		}
		if seen := len(q.listJobs(bob)) + len(q.listJobs(9999)); seen > 0 || len(q.listJobs(0)) != 2 {
			t.Errorf("a colleague and a guest see %d private jobs, and root sees %d", seen, len(q.listJobs(0)))
		}
		q.putSite(&v1.Site{Users: []*v1.User{{Name: "ada", Uid: ada, Gid: 100, Home: "/home/ada", Herds: []string{"analytics"}, Logins: []string{"account:analytics/ada"}}}})
		for name, tc := range map[string]struct {
			role service.Role
			want int
		}{"ada": {service.Viewer, 2}, "ci": {service.Runner, 0}, "lead": {service.Admin, 2}} {
			conn := q.DialAs(q.CreateAccount(name, tc.role))
			q.expectRunsSeen(conn, tc.want, running)
			stream, err := v1.NewJobServiceClient(conn).List(q.Context(), &v1.ListJobsRequest{})
			q.must(err)
			first, err := stream.Recv()
			if err != nil && !errors.Is(err, io.EOF) || len(first.GetJobs()) != tc.want {
				t.Errorf("account %s sees %d private jobs (%v), want %d", name, len(first.GetJobs()), err, tc.want)
			}
		}
	})
}

// expectRunsSeen checks how many of the given runs a caller finds in the list, by their IDs, and in the events.
func (q *jobQueue) expectRunsSeen(conn grpc.ClientConnInterface, want int, ids []string) {
	q.T.Helper()
	client := v1.NewRunServiceClient(conn)
	list, err := client.List(q.Context(), &v1.ListRunsRequest{})
	q.must(err)
	stream, err := v1.NewEventServiceClient(conn).Watch(q.Context(), &v1.WatchEventsRequest{Last: 500})
	q.must(err)
	recent, err := stream.Recv()
	q.must(err)
	var listed, found, announced int
	for _, id := range ids {
		if slices.ContainsFunc(list.Runs, func(r *v1.Run) bool { return r.Id == id }) {
			listed++
		}
		if _, err := client.Get(q.Context(), &v1.GetRunRequest{Id: id}); err == nil {
			found++
		}
		if slices.ContainsFunc(recent.Events, func(e *v1.Event) bool { return strings.HasPrefix(e.Name, id) }) {
			announced++
		}
	}
	if listed != want || found != want || announced != want {
		q.T.Errorf("%d runs are listed, %d found and %d in events; want %d", listed, found, announced, want)
	}
}

// addGPUWorkers adds the nodes g1, g2 and so on, each with four CPUs and A100 of the listed models.
func (q *jobQueue) addGPUWorkers(nodes ...[]string) {
	for i, models := range nodes {
		w := q.Worker(fmt.Sprint("g", i+1), inprocess.NewLiveSet())
		w.Capacity.MilliCpu, w.Jobs, w.GPUs, w.GPUModels = 3600, true, slices.Repeat([]string{"a100"}, len(models)), models
		w.Work = func(ctx context.Context, _ *v1.SliceAssignment) inprocess.Exit {
			<-ctx.Done()
			return inprocess.Success(nil)
		}
		w.Start()
		q.WaitReady(w.Name)
	}
	s := partitionWith("batch", nil)
	s.Partitions[0].IsDefault = true
	q.putSite(s)
}

func TestGPUsOfUnequalNodes(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	q.addGPUWorkers(slices.Repeat([]string{"a100_40gb"}, 8), slices.Repeat([]string{"a100_40gb"}, 2), []string{"a100_40gb"})
	for _, c := range []struct {
		gpus  int64
		nodes int32
		want  string
	}{{4, 2, "g1:1/1/64/2 g2:1/1/64/2"}, {10, 2, "g1:1/1/64/8 g2:1/1/64/2"}, {11, 3, "g1:1/1/64/8 g2:1/1/64/2 g3:1/1/64/1"}} {
		id := q.sbatch(&v1.JobSpec{PerJob: map[string]int64{"gpu": c.gpus}, Nodes: c.nodes})
		q.expectShares(id, "RUNNING", c.want)
		q.must(q.change(ada, "cancel", id, ""))
		q.waitState(id, "CANCELLED")
	}
	q.expectRejected("the job needs 2 nodes", &v1.JobSpec{PerJob: map[string]int64{"gpu": 11}, Nodes: 2})
}

func TestGPUs(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	small, large := []string{"a100_40gb", "a100_40gb"}, []string{"a100_80gb", "a100_80gb"}
	q.addGPUWorkers(small, large, large)
	gpus := func(name string, count int64) map[string]int64 { return map[string]int64{name: count} }
	runsAs := func(spec *v1.JobSpec, want string) {
		q.T.Helper()
		id := q.sbatch(spec)
		q.expectShares(id, "RUNNING", want)
		if j := q.listJobs(ada, id)[0]; int(j.Cpus) != len(j.Shares)*int(j.Shares[0].Cpus) {
			q.T.Errorf("job %d has %d CPUs, but the shares %v", id, j.Cpus, j.Shares)
		}
		q.must(q.change(ada, "requeue", id, ""))
		q.expectShares(id, "RUNNING+", want)
		q.must(q.change(ada, "cancel", id, ""))
		q.waitState(id, "CANCELLED+")
	}
	q.subtest(t, "are gathered", func(*testing.T) {
		runsAs(&v1.JobSpec{PerJob: gpus("gpu", 2)}, "g1:1/1/64/2")
		q.waitState(q.sbatch(&v1.JobSpec{Nodes: 3, PerNode: gpus("gpu", 1)}), "RUNNING")
		runsAs(&v1.JobSpec{PerJob: gpus("gpu", 2)}, "g1:1/1/64/1 g2:1/1/64/1")
		runsAs(&v1.JobSpec{PerJob: gpus("gpu/a100", 3), CpusPerTask: 2}, "g1:1/2/128/1 g2:1/2/128/1 g3:1/2/128/1")
		runsAs(&v1.JobSpec{PerJob: gpus("gpu/a100_80gb", 2), CpusPerGpu: 3, MemoryPerGpu: 100 << 20}, "g2:1/3/100/1 g3:1/3/100/1")
		runsAs(&v1.JobSpec{PerJob: gpus("gpu", 2), Tasks: 3}, "g1:2/2/128/1 g2:1/2/128/1")
		runsAs(&v1.JobSpec{PerJob: gpus("gpu", 3), Tasks: 4}, "g1:2/2/128/1 g2:1/2/128/1 g3:1/2/128/1")
		q.waitState(q.sbatch(&v1.JobSpec{PerJob: gpus("gpu", 2), Nodes: 1}), "PENDING Resources")
	})
	q.subtest(t, "gathering respects the limits on CPUs", func(*testing.T) {
		q.putSite(&v1.Site{Users: []*v1.User{{Name: "bob", Uid: bob, Gid: 100, Home: "/home/bob", Herds: []string{"analytics"}, Limits: &v1.UserLimits{Running: &v1.Resources{MilliCpu: 1000}}}}})
		other := q.sbatch(&v1.JobSpec{Nodes: 3, PerNode: gpus("gpu", 1)})
		q.waitState(other, "RUNNING")
		id := q.sbatchAs(bob, &v1.JobSpec{PerJob: gpus("gpu", 2)})
		q.Eventually("an explanation", func() error {
			if e := q.explain(id); !strings.Contains(e.Summary, "would exceed a limit") {
				return fmt.Errorf("got %v", e)
			}
			return nil
		})
		q.must(q.change(ada, "cancel", other, ""))
		q.waitState(id, "RUNNING")
		q.must(q.change(bob, "cancel", id, ""))
	})
	q.subtest(t, "answer to all of their names", func(*testing.T) {
		q.label("g3", job.GPUTypeLabel, "Big")
		runsAs(&v1.JobSpec{PerNode: gpus("gpu/Big", 1)}, "g3:1/1/64/1")
		runsAs(&v1.JobSpec{Nodes: 3, PerNode: gpus("gpu/a100", 2)}, "g1:1/1/64/2 g2:1/1/64/2 g3:1/1/64/2")
		q.expectRejected("partition batch has 1", &v1.JobSpec{Nodes: 2, PerNode: gpus("gpu/a100_40gb", 1)})
		q.label("g2", job.GPUTypeLabelFor("a100"), "ampere")
		runsAs(&v1.JobSpec{PerNode: gpus("gpu/ampere", 1)}, "g2:1/1/64/1")
	})
	q.subtest(t, "weights and features", func(*testing.T) {
		q.label("g2", job.WeightLabel, "0")
		q.label("g3", "CPU_GEN:RME", "true")
		runsAs(&v1.JobSpec{}, "g2:1/1/64/0")
		runsAs(&v1.JobSpec{Labels: []string{"CPU_GEN:RME"}}, "g3:1/1/64/0")
		q.expectRejected("excludes all suitable nodes", &v1.JobSpec{Labels: []string{"CPU_GEN:RME"}, ExcludedNodes: []string{"g3"}})
		q.expectRejected("Invalid feature", &v1.JobSpec{Labels: []string{"none"}, ExcludedNodes: []string{"g3"}})
	})
	q.subtest(t, "more tasks than a step can start", func(t *testing.T) {
		spec := &v1.JobSpec{Nodes: 3, TasksPerNode: 32768, Overcommit: true}
		req := jobRequest(ada, proto.CloneOf(spec))
		req.DryRun = true
		if resp, err := q.jobs.Submit(q.Context(), req); err != nil || !strings.Contains(resp.Notice, "98304 tasks") {
			t.Errorf("got %v, %v; want a notice about 98304 tasks", resp, err)
		}
		q.putSite(&v1.Site{Slurm: &v1.SlurmSettings{Release: "24.11"}})
		q.expectRejected("98304 tasks", spec)
	})
}

func TestEnrolment(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	q.putSite(&v1.Site{
		Accounts: []*v1.JobAccount{{Name: "analytics", Names: &v1.AccountNames{Slurm: "Chem_Lab", Groups: []string{"chem"}}}},
		Groups:   []*v1.Group{{Name: "render", Gid: 105}},
	})
	q.putSite(&v1.Site{Accounts: []*v1.JobAccount{{Name: "analytics", Shares: 2}}}) // without the newer fields
	q.expectError(q.tryPutSite(&v1.Site{Accounts: []*v1.JobAccount{{Name: "other", Names: &v1.AccountNames{Slurm: "chem_lab"}}}}), "would both have")
	const kim = 2010
	member := &v1.EnrolRequest{Name: "kim", Uid: kim, Gid: 100, Gids: []uint32{6, 105, 3000}, Home: "/home/kim", Groups: []*v1.Group{{Name: "render", Gid: 6}, {Name: "chem", Gid: 3000}}}
	with := func(change func(*v1.EnrolRequest)) *v1.EnrolRequest {
		req := proto.CloneOf(member)
		change(req)
		return req
	}
	enrol := func(client v1.JobServiceClient, req *v1.EnrolRequest) error {
		return inprocess.ErrOf(client.Enrol(q.Context(), req))
	}
	before := q.stored()
	q.must(cmp.Or(
		enrol(v1.NewJobServiceClient(q.worker.API), member), // not a submit host
		enrol(q.jobs, with(func(r *v1.EnrolRequest) { r.Uid = 999 })),
		enrol(q.jobs, with(func(r *v1.EnrolRequest) { r.Groups = nil })),
		enrol(q.jobs, with(func(r *v1.EnrolRequest) { r.Name, r.Uid = "eve", eve })), // registered by hand
	))
	q.expectError(enrol(q.jobs, with(func(r *v1.EnrolRequest) { r.Name = "ada" })), "the cluster has user ada with uid 2001")
	q.expectError(enrol(q.jobs, with(func(r *v1.EnrolRequest) { r.Gid = 42 })), "system group 42")
	q.expectError(enrol(q.jobs, with(func(r *v1.EnrolRequest) { r.Name = "a/b" })), "register user")
	if after := q.stored(); !proto.Equal(before, after) {
		t.Fatalf("reports that must change nothing left %v", after)
	}

	resp, err := q.jobs.Enrol(q.Context(), with(func(r *v1.EnrolRequest) { r.Groups[1].Name = "Chem" }))
	q.must(err)
	if !strings.Contains(resp.Notice, `no account admits one of your groups ["render" "Chem"]`) {
		t.Errorf("a user without an account got the notice %q", resp.Notice)
	}
	resp, err = q.jobs.Enrol(q.Context(), member)
	q.must(err)
	if u := q.stored().Users[3]; fmt.Sprint(u.Name, u.Gid, u.Groups, u.Herds) != "kim100 [105 3000] [analytics]" || !strings.Contains(resp.Notice, "[6]") {
		t.Errorf("got user %v and notice %q", u, resp.Notice)
	}
	held := q.sbatchAs(kim, &v1.JobSpec{Name: "ok", Herd: "CHEM_lab", Begin: time.Now().Add(time.Hour).Unix()})
	q.must(enrol(q.jobs, with(func(r *v1.EnrolRequest) { r.Gids, r.Groups = nil, nil })))
	q.expectError(q.trySubmit(kim, &v1.JobSpec{}), "no longer in a group")
	q.mustUpdate(kim, held, "", &v1.JobUpdate{Begin: new(int64(0))})
	q.waitState(held, "COMPLETED")
	q.must(cmp.Or(enrol(q.jobs, member), q.trySubmit(kim, &v1.JobSpec{})))

	q.subtest(t, "probes", func(*testing.T) {
		q.must(cmp.Or(enrol(q.jobs, &v1.EnrolRequest{Uid: kim}), enrol(q.jobs, &v1.EnrolRequest{Uid: 2999})))
		q.expectError(enrol(q.jobs, &v1.EnrolRequest{Uid: eve}), "no report")
		q.expectError(enrol(v1.NewJobServiceClient(q.worker.API), &v1.EnrolRequest{Uid: kim}), "no report")
	})
	q.subtest(t, "groups keep their names", func(t *testing.T) {
		q.must(enrol(q.jobs, with(func(r *v1.EnrolRequest) {
			r.Groups = []*v1.Group{{Name: "staff", Gid: 3000}, {Name: "chem", Gid: 3001}, {Name: "new", Gid: 3002}, {Name: "new", Gid: 3003}}
		})))
		names := map[uint32]string{}
		for _, g := range q.stored().Groups {
			names[g.Gid] = g.Name
		}
		if got := fmt.Sprint(names); got != "map[105:render 3000:chem 3002:new]" {
			t.Errorf("got the groups %s", got)
		}
	})
	q.subtest(t, "herds lapse although the report is refused", func(t *testing.T) {
		for _, spoil := range []func(*v1.EnrolRequest){
			func(r *v1.EnrolRequest) { r.Gid = 42 },
			func(r *v1.EnrolRequest) { r.Home = "" },
			func(r *v1.EnrolRequest) { r.Name = "renamed" },
			func(r *v1.EnrolRequest) {
				for i := range uint32(129) {
					r.Gids = append(r.Gids, 4000+i)
				}
			},
		} {
			q.must(cmp.Or(enrol(q.jobs, member), q.trySubmit(kim, &v1.JobSpec{})))
			req := with(spoil)
			req.Groups = nil
			resp, err := q.jobs.Enrol(q.Context(), req)
			q.must(err)
			q.expectError(q.trySubmit(kim, &v1.JobSpec{}), "no longer in a group")
			if u := q.stored().Users[3]; fmt.Sprint(u.Gid, u.Groups, u.Home) != "100 [105 3000]/home/kim" || !strings.Contains(resp.Notice, "recorded groups") {
				t.Errorf("got user %v and notice %q", u, resp.Notice)
			}
		}
	})
	q.subtest(t, "puts", func(t *testing.T) {
		u := &v1.User{Name: "kim", Uid: kim, Gid: 100, Groups: []uint32{6}, Home: "/home/kim", Herds: []string{"analytics"}}
		q.putSite(&v1.Site{Users: []*v1.User{u}}) // without the newer fields
		q.expectError(q.trySubmit(kim, &v1.JobSpec{}), "no longer in a group")
		q.must(enrol(q.jobs, member))
		if got := fmt.Sprint(q.stored().Users[3].Groups); got != "[6 105 3000]" {
			t.Errorf("got the groups %s, want the operator's group 6 among them", got)
		}
		u.Access = &v1.UserAccess{Associations: []*v1.Association{{Herd: "other"}}}
		q.expectError(q.tryPutSite(&v1.Site{Users: []*v1.User{u}}), "not in that herd")
	})
}

func TestImportedUsageCountsOnce(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	q.putSite(&v1.Site{Budgets: []*v1.Budget{{Name: "ada@analytics", CpuSeconds: new(int64(1e6)), UsedCpuSeconds: new(int64(7))}}})
	const week = 7 * 24 * time.Hour
	for _, seconds := range []int64{2000, 2000, 4000} {
		q.must(inprocess.ErrOf(v1.NewSiteServiceClient(q.Operator()).ImportUsage(q.Context(), &v1.ImportUsageRequest{
			Time: time.Now().Add(-week).Unix(), Usage: []*v1.PastUsage{{Name: "ada@analytics", FairShareSeconds: seconds, CpuSeconds: seconds}, {Name: "other", CpuSeconds: 1}},
		})))
		shares, err := q.jobs.Priorities(q.Context(), &v1.JobPrioritiesRequest{CallerUid: ada})
		q.must(err)
		if got := shares.Shares[1]; got.User != "ada" || got.Usage > seconds/2 || got.Usage < seconds/2-10 {
			t.Errorf("after one half-life of %d seconds, the fair share is %v", seconds, got)
		}
		if used := q.stored().Budgets[0].GetUsedCpuSeconds(); used != seconds+7 {
			t.Errorf("the budget has used %d seconds, want %d", used, seconds+7)
		}
	}
}
