package jobs_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// The UIDs of jobQueue's users. ada and bob are in the same herd.
const ada, bob, eve = 2001, 2002, 2003

// jobQueue is a cluster with a submit host n1 and a two-CPU worker w1. A job's name determines its behaviour: "ok"
// succeeds, "fail" exits with status 3, "killed" is killed by its node, and any other job runs until it is stopped.
// For pipelines, see pipelineWork.
type jobQueue struct {
	*inprocess.Cluster
	jobs   v1.JobServiceClient // authenticated as the submit host
	worker *inprocess.Agent
	gate   chan struct{} // a slice of a gated pipeline succeeds when it receives from this channel
}

func newJobQueue(t *testing.T, tune ...func(service.Set)) *jobQueue {
	c := inprocess.OneNode(t, tune...)
	c.PutHerd("other", &v1.Resources{MilliCpu: 1000})
	q := &jobQueue{c, v1.NewJobServiceClient(c.AsNode(c.Nodes["n1"].NodeDir())), c.Worker("w1", inprocess.NewLiveSet()), make(chan struct{})}
	q.worker.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		if !as.Job {
			return q.pipelineWork(ctx, as)
		}
		l, err := v1.NewJobServiceClient(q.worker.API).Launch(ctx, &v1.LaunchJobRequest{Key: as.Key})
		switch name := l.GetJob().GetSpec().GetName(); {
		case errors.Is(err, errs.NotFound):
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "launch_failed", Kind: "not_found", Message: err.Error()}}
		case name == "killed":
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "killed"}}
		case name == "fail":
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 3}}
		case name != "ok":
			<-ctx.Done()
		}
		return inprocess.Success(nil)
	}
	q.worker.Capacity.MilliCpu = 1800 // what an agent reports for two CPUs
	q.worker.Jobs = true
	q.worker.Start()
	c.WaitReady("w1")
	site := &v1.Site{
		Users: []*v1.User{
			{Name: "ada", Uid: ada, Gid: 100, Home: "/home/ada", Herds: []string{"analytics"}},
			{Name: "bob", Uid: bob, Gid: 100, Home: "/home/bob", Herds: []string{"analytics"}},
			{Name: "eve", Uid: eve, Gid: 100, Home: "/home/eve", Herds: []string{"other"}},
		},
		Mounts:     []*v1.Mount{{Name: "home", Path: "/home"}, {Name: "vault", Path: "/vault", Herds: []string{"other"}}},
		Partitions: []*v1.Partition{{Name: "batch", Selector: "node=w1", IsDefault: true, MaxTimeSeconds: 3600, MemoryPerCpu: 64 << 20, MilliCpu: 1000}},
	}
	q.must(inprocess.ErrOf(v1.NewSiteServiceClient(c.Operator()).Put(c.Context(), &v1.PutSiteRequest{Site: site})))
	q.must(inprocess.ErrOf(v1.NewNodeServiceClient(c.Operator()).Label(c.Context(), &v1.LabelNodeRequest{Name: "n1", Set: map[string]string{"submit-host": "true"}})))
	return q
}

func (q *jobQueue) must(err error) {
	q.T.Helper()
	if err != nil {
		q.T.Fatal(err)
	}
}

func jobRequest(uid uint32, spec *v1.JobSpec) *v1.SubmitJobRequest {
	spec.Name, spec.WorkDir = cmp.Or(spec.Name, "stay"), cmp.Or(spec.WorkDir, "/home")
	return &v1.SubmitJobRequest{CallerUid: uid, Spec: spec, Script: &v1.JobScript{Text: []byte("#!/bin/sh\n"), Env: [][]byte{[]byte("PASSWORD=hunter2")}}}
}

func (q *jobQueue) sbatch(spec *v1.JobSpec) uint64 {
	q.T.Helper()
	resp, err := q.jobs.Submit(q.Context(), jobRequest(ada, spec))
	q.must(err)
	return resp.Id
}

func (q *jobQueue) change(uid uint32, action string, id uint64, indexes string) error {
	return inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: uid, Action: action, Id: id, Indexes: indexes}))
}

func (q *jobQueue) listJobs(uid uint32, ids ...uint64) (all []*v1.Job) {
	q.T.Helper()
	stream, err := q.jobs.List(q.Context(), &v1.ListJobsRequest{CallerUid: uid, Ids: ids})
	q.must(err)
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return all
		}
		q.must(err)
		all = append(all, m.Jobs...)
	}
}

// waitState waits until a job's rows match want, in which rows are separated by "; ". Each row consists of the array
// indexes, the state, a + for each restart, and the reason, as in "1 RUNNING+; 2 PENDING JobArrayTaskLimit".
func (q *jobQueue) waitState(id uint64, want string) {
	q.T.Helper()
	q.Eventually(want, func() error {
		var rows []string
		for _, j := range q.listJobs(ada, id) {
			rows = append(rows, strings.TrimSpace(j.Indexes+" "+j.State+strings.Repeat("+", int(j.Restarts))+" "+j.Reason))
		}
		if got := strings.Join(rows, "; "); got != want {
			return fmt.Errorf("job %d is %s", id, got)
		}
		return nil
	})
}

func TestUnsatisfiableJobsAreRejected(t *testing.T) {
	q := newJobQueue(t)
	for want, req := range map[string]*v1.SubmitJobRequest{
		"root cannot":                        jobRequest(0, &v1.JobSpec{}),
		"uid 77 is not a user":               jobRequest(77, &v1.JobSpec{}),
		`is not a member of account "other"`: jobRequest(ada, &v1.JobSpec{Herd: "other"}),
		`partition "gpu" not found`:          jobRequest(ada, &v1.JobSpec{Partition: "gpu"}),
		"allows at most 1h":                  jobRequest(ada, &v1.JobSpec{TimeLimitSeconds: 3601}),
		"needs 4 CPUs":                       jobRequest(ada, &v1.JobSpec{Tasks: 2, CpusPerTask: 2}),
		"needs 2048 MiB":                     jobRequest(ada, &v1.JobSpec{Memory: 2 << 30}),
		"entire quota":                       jobRequest(eve, &v1.JobSpec{Exclusive: true}),
		"no node has the labels":             jobRequest(ada, &v1.JobSpec{Labels: []string{"avx512"}}),
		"/vault is not in a directory":       jobRequest(ada, &v1.JobSpec{WorkDir: "/vault"}),
		"../tmp/log is not in a directory":   jobRequest(ada, &v1.JobSpec{Output: "../tmp/log"}),
		"is not ascending":                   jobRequest(ada, &v1.JobSpec{Array: "3-1"}),
		"job 99 not found":                   jobRequest(ada, &v1.JobSpec{Dependencies: []*v1.JobDependency{{Kind: "afterok", Job: 99}}}),
	} {
		if _, err := q.jobs.Submit(q.Context(), req); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	for want, site := range map[string]*v1.Site{
		"user ada already has uid":  {Users: []*v1.User{{Name: "twin", Uid: ada, Gid: 1, Home: "/", Herds: []string{"other"}}}},
		"greater than 0":            {Users: []*v1.User{{Name: "root", Gid: 1, Home: "/", Herds: []string{"other"}}}},
		"its own /proc":             {Mounts: []*v1.Mount{{Name: "x", Path: "/home/../proc/1"}}},
		"needs --type and --source": {Mounts: []*v1.Mount{{Name: "x", Path: "/x", Type: "lustre"}}},
		"is not a network":          {Partitions: []*v1.Partition{{Name: "x", Selector: "x", MemoryPerCpu: 1, MilliCpu: 10, Subnet: "ib0"}}},
		"requires --network node":   {Partitions: []*v1.Partition{{Name: "x", Selector: "x", MemoryPerCpu: 1, MilliCpu: 10, Subnet: "10.0.0.0/8"}}},
		"is not HOST:/PATH":         {Mounts: []*v1.Mount{{Name: "x", Path: "/x", Nfs: "filer/home"}}},
		"invalid NFS mount options": {Mounts: []*v1.Mount{{Name: "x", Path: "/x", NfsOptions: "port=1"}}},
		`herd "typo" not found`:     {Mounts: []*v1.Mount{{Name: "x", Path: "/x", Herds: []string{"typo"}}}},
	} {
		if _, err := v1.NewSiteServiceClient(q.Operator()).Put(q.Context(), &v1.PutSiteRequest{Site: site}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	for _, options := range []string{"vers=3,udp", "proto=udp,vers=3", "v3,proto=udp6"} {
		site := &v1.Site{Mounts: []*v1.Mount{{Name: "x", Path: "/x", Nfs: "filer:/x", NfsOptions: options}}}
		if _, err := v1.NewSiteServiceClient(q.Operator()).Put(q.Context(), &v1.PutSiteRequest{Site: site}); err == nil || !strings.Contains(err.Error(), "NFS over UDP") {
			t.Errorf("%s: got %v, want a refusal", options, err)
		}
	}
	again := jobRequest(ada, &v1.JobSpec{})
	again.RequestId = "the same request"
	for range 2 {
		if resp, err := q.jobs.Submit(q.Context(), again); err != nil || resp.Id != 1 {
			t.Errorf("submission returned %v, %v, want job 1", resp, err)
		}
	}
}

func TestJobsBelongToTheirUsers(t *testing.T) {
	q := newJobQueue(t)
	onWorker := func(uid uint32) error {
		return inprocess.ErrOf(v1.NewJobServiceClient(q.worker.API).ListPartitions(q.Context(), &v1.ListPartitionsRequest{CallerUid: uid}))
	}
	id := q.sbatch(&v1.JobSpec{Exclusive: true})
	q.waitState(id, "RUNNING")
	waiting, err := q.jobs.Submit(q.Context(), jobRequest(bob, &v1.JobSpec{}))
	q.must(err)
	key := &v1.SliceKey{Run: q.listJobs(bob, id)[0].Run, Slice: "batch", Epoch: 1}
	for name, tc := range map[string]struct{ got, want error }{
		"a worker acts for the owner of its job": {onWorker(ada), nil},
		"a worker acts for another user":         {onWorker(bob), errs.Denied},
		"a colleague cancels":                    {q.change(bob, "cancel", id, ""), errs.Denied},
		"a runner cancels the run":               {inprocess.ErrOf(v1.NewRunServiceClient(q.DialAs(q.CreateAccount("ci", service.Runner))).Cancel(q.Context(), &v1.CancelRunRequest{Id: key.Run})), errs.Denied},
		"a user of another herd cancels":         {q.change(eve, "cancel", id, ""), errs.NotFound},
		"another node asks for the script":       {inprocess.ErrOf(q.jobs.Launch(q.Context(), &v1.LaunchJobRequest{Key: key})), errs.Denied},
	} {
		if !errors.Is(tc.got, tc.want) {
			t.Errorf("%s: %v, want %v", name, tc.got, tc.want)
		}
	}
	if seen := q.listJobs(eve); len(seen) > 0 {
		t.Errorf("a user of another herd can see %v", seen)
	}
	q.must(inprocess.ErrOf(q.RotateSecrets("while jobs wait")))
	var backup []byte
	q.Eventually("a backup with the new key", func() (err error) {
		backup, err = q.TrySnapshot()
		return err
	})
	l, err := v1.NewJobServiceClient(q.worker.API).Launch(q.Context(), &v1.LaunchJobRequest{Key: key})
	if err != nil || len(l.Mounts) != 1 || !bytes.Contains(l.Script.Env[0], []byte("hunter2")) {
		t.Errorf("Launch on the job's node returned %v, %v", l, err)
	}

	last := q.sbatch(&v1.JobSpec{})
	q.must(inprocess.ErrOf(v1.NewSiteServiceClient(q.Operator()).Delete(q.Context(), &v1.DeleteFromSiteRequest{Kind: "user", Name: "bob"})))
	q.Restore(backup)
	q.must(inprocess.ErrOf(v1.NewJobServiceClient(q.Operator()).Change(q.Context(), &v1.ChangeJobRequest{Action: "cancel", Id: id})))
	q.waitState(id, "CANCELLED")
	q.waitState(waiting.Id, "PENDING JobHeldAfterRestore")
	q.must(inprocess.ErrOf(v1.NewJobServiceClient(q.Operator()).Change(q.Context(), &v1.ChangeJobRequest{Action: "release", Id: waiting.Id})))
	q.waitState(waiting.Id, "FAILED JobLaunchFailure")
	if next := q.sbatch(&v1.JobSpec{}); next <= last {
		t.Errorf("after a restore, job ID %d was issued after ID %d", next, last)
	}
}

func TestJobArrays(t *testing.T) {
	q := newJobQueue(t)
	id := q.sbatch(&v1.JobSpec{Array: "1-1000000", Throttle: 1})
	q.waitState(id, "1 RUNNING; 2-1000000 PENDING JobArrayTaskLimit")
	q.must(q.change(ada, "cancel", id, "1-3"))
	q.waitState(id, "1 CANCELLED; 4 RUNNING; 2-3 CANCELLED; 5-1000000 PENDING JobArrayTaskLimit")
	q.must(q.change(ada, "hold", id, ""))
	q.must(q.change(ada, "cancel", q.listJobs(ada)[0].Id, ""))
	q.waitState(id, "1 CANCELLED; 4 CANCELLED; 2-3 CANCELLED; 5-1000000 PENDING JobHeldUser")
	q.must(q.change(ada, "cancel", id, ""))

	id = q.sbatch(&v1.JobSpec{Name: "ok", Array: "1-50"})
	q.waitState(q.sbatch(&v1.JobSpec{Name: "ok", Dependencies: []*v1.JobDependency{{Kind: "afterok", Job: id}}}), "COMPLETED")
	if done, live := q.listJobs(ada, id), q.listJobs(ada); len(done) != 50 || done[49].Indexes != "50" || len(live) > 0 {
		t.Errorf("the array has %d elements and the queue holds %v, want 50 elements and an empty queue", len(done), live)
	}
}

func TestArrayQueuesOnlyAFewRuns(t *testing.T) {
	q := newJobQueue(t)
	q.waitState(q.sbatch(&v1.JobSpec{Exclusive: true}), "RUNNING")
	q.sbatch(&v1.JobSpec{Array: "1-1000000"})
	list, err := v1.NewRunServiceClient(q.Operator()).List(q.Context(), &v1.ListRunsRequest{})
	q.must(err)
	if got := len(list.Runs); got != 1+32 {
		t.Errorf("got %d runs, want one that fills the node and 32 from the array", got)
	}
}

func TestJobDependencies(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	running := q.sbatch(&v1.JobSpec{})
	held := jobRequest(ada, &v1.JobSpec{Name: "fail"})
	held.Hold = true
	failing, err := q.jobs.Submit(q.Context(), held)
	q.must(err)
	after := func(spec *v1.JobSpec, kind string, ids ...uint64) uint64 {
		for _, id := range ids {
			spec.Dependencies = append(spec.Dependencies, &v1.JobDependency{Kind: kind, Job: id})
		}
		spec.Name = "ok"
		id := q.sbatch(spec)
		q.waitState(id, "PENDING Dependency")
		return id
	}
	killed := after(&v1.JobSpec{KillOnInvalidDependency: true}, "afterok", failing.Id)
	want := map[uint64]string{
		failing.Id: "FAILED NonZeroExitCode",
		killed:     "CANCELLED",
		after(&v1.JobSpec{}, "afternotok", killed):                               "COMPLETED",
		after(&v1.JobSpec{}, "afterok", failing.Id, running):                     "PENDING DependencyNeverSatisfied",
		after(&v1.JobSpec{}, "after", failing.Id, running):                       "COMPLETED",
		after(&v1.JobSpec{}, "afterany", failing.Id, running):                    "PENDING Dependency",
		after(&v1.JobSpec{AnyDependency: true}, "afterany", failing.Id, running): "COMPLETED",
		after(&v1.JobSpec{Begin: time.Now().Unix() + 3600}, "after", failing.Id): "PENDING BeginTime",
		q.sbatch(&v1.JobSpec{Name: "ok", Begin: time.Now().Unix() + 2}):          "COMPLETED",
	}
	q.must(q.change(ada, "release", failing.Id, ""))
	for id, state := range want {
		q.waitState(id, state)
	}
}

func TestAfterWaitsForARequeuedJob(t *testing.T) {
	q := newJobQueue(t)
	first := q.sbatch(&v1.JobSpec{})
	q.waitState(first, "RUNNING")
	q.must(q.change(ada, "requeuehold", first, ""))
	q.waitState(first, "PENDING+ JobHeldUser")
	second := q.sbatch(&v1.JobSpec{Name: "ok", Dependencies: []*v1.JobDependency{{Kind: "after", Job: first}}})
	q.waitState(second, "PENDING Dependency")
	q.must(q.change(ada, "release", first, ""))
	q.waitState(second, "COMPLETED")
}

func TestOperatorHandsAHoldToTheOwner(t *testing.T) {
	q := newJobQueue(t)
	for _, c := range []struct{ array, held, handed string }{{}, {"1", "1", ""}, {"1", "", "1"}} {
		req := jobRequest(ada, &v1.JobSpec{Name: "ok", Array: c.array})
		req.Hold = true
		submitted, err := q.jobs.Submit(q.Context(), req)
		q.must(err)
		id := submitted.Id
		q.must(q.change(0, "hold", id, c.held))
		q.waitState(id, strings.TrimSpace(c.array+" PENDING JobHeldAdmin"))
		q.must(q.change(0, "uhold", id, c.handed))
		q.waitState(id, strings.TrimSpace(c.array+" PENDING JobHeldUser"))
		q.must(q.change(ada, "release", id, ""))
		q.waitState(id, strings.TrimSpace(c.array+" COMPLETED"))
	}
}

func TestScriptAndAccountOfAWaitingJob(t *testing.T) {
	q := newJobQueue(t)
	q.waitState(q.sbatch(&v1.JobSpec{CpusPerTask: 2}), "RUNNING")
	id := q.sbatch(&v1.JobSpec{Name: "ok"})
	for uid, want := range map[uint32]errs.Kind{bob: errs.Denied, 0: errs.Denied, eve: errs.NotFound} {
		if _, err := q.jobs.ReadScript(q.Context(), &v1.ReadJobScriptRequest{CallerUid: uid, Id: id}); errs.KindOf(err) != want {
			t.Errorf("ReadScript as uid %d: got %v, want Denied, or NotFound for a user of another herd", uid, err)
		}
	}
	move := func() error {
		return inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{RequestId: rand.Text(), Id: id, Action: "update", Update: &v1.JobUpdate{Herd: new("other")}}))
	}
	if err := move(); errs.KindOf(err) != errs.Denied {
		t.Errorf("moving the job to an account that its user does not belong to: got %v, want Denied", err)
	}
	user := &v1.User{Name: "ada", Uid: ada, Gid: 100, Home: "/home/ada", Herds: []string{"analytics", "other"}}
	q.must(inprocess.ErrOf(v1.NewSiteServiceClient(q.Operator()).Put(q.Context(), &v1.PutSiteRequest{Site: &v1.Site{Users: []*v1.User{user}}})))
	q.must(move())
	if run := q.AwaitRun(q.listJobs(eve, id)[0].Run, "recorded", func(*v1.Run) bool { return true }); run.Herd != "other" {
		t.Errorf("the job's run = %v, want it in herd other", run)
	}
}

func TestFailedJobsAreRequeued(t *testing.T) {
	q := newJobQueue(t)
	single, done := q.sbatch(&v1.JobSpec{Name: "fail"}), q.sbatch(&v1.JobSpec{Name: "ok"})
	q.waitState(single, "FAILED NonZeroExitCode")
	q.waitState(done, "COMPLETED")
	if err := q.change(ada, "requeue", done, ""); errs.KindOf(err) != errs.Conflict {
		t.Errorf("requeueing a job without a script: got %v, want Conflict", err)
	}
	q.must(q.change(ada, "requeue", single, ""))
	q.waitState(single, "FAILED+ NonZeroExitCode")
	q.must(q.change(ada, "requeuehold", single, ""))
	q.waitState(single, "PENDING++ JobHeldUser")
	q.must(q.change(ada, "cancel", single, ""))
	q.waitState(single, "CANCELLED++")

	array := q.sbatch(&v1.JobSpec{Name: "fail", Array: "1-3", Throttle: 1})
	q.waitState(array, "1 FAILED NonZeroExitCode; 2 FAILED NonZeroExitCode; 3 FAILED NonZeroExitCode")
	q.must(q.change(ada, "requeue", array, "2"))
	q.waitState(array, "1 FAILED NonZeroExitCode; 2 FAILED+ NonZeroExitCode; 3 FAILED NonZeroExitCode")
	q.must(q.change(ada, "requeue", array, ""))
	q.waitState(array, "1 FAILED+ NonZeroExitCode; 2 FAILED++ NonZeroExitCode; 3 FAILED+ NonZeroExitCode")
}

func TestJobsOnALostNode(t *testing.T) {
	q := newJobQueue(t)
	array, once := q.sbatch(&v1.JobSpec{Array: "1-2", Throttle: 1}), q.sbatch(&v1.JobSpec{NoRequeue: true})
	q.waitState(array, "1 RUNNING; 2 PENDING JobArrayTaskLimit")
	q.waitState(once, "RUNNING")
	held := q.sbatch(&v1.JobSpec{Name: "ok"})
	q.waitState(held, "PENDING Resources")
	q.must(q.change(ada, "hold", held, ""))
	q.worker.Reboot("w1-boot-2")
	q.waitState(array, "1 RUNNING+; 2 PENDING JobArrayTaskLimit")
	q.waitState(once, "NODE_FAIL NodeDown")
	q.must(q.change(ada, "hold", array, ""))
	q.must(q.change(ada, "requeue", array, "1"))
	q.waitState(q.sbatch(&v1.JobSpec{Name: "killed"}), "NODE_FAIL+++ NodeDown")
	q.waitState(array, "1 PENDING++ JobHeldUser; 2 PENDING JobHeldUser")
	q.waitState(held, "PENDING JobHeldUser")
	var attempts []string
	for _, j := range q.list(&v1.ListJobsRequest{CallerUid: ada, Ids: []uint64{array}, Details: true}) {
		for _, a := range j.EarlierAttempts {
			attempts = append(attempts, a.State)
		}
	}
	if got := strings.Join(attempts, " "); got != "NODE_FAIL REQUEUED" {
		t.Errorf("the earlier attempts ended as %s", got)
	}
	q.must(q.change(ada, "release", held, ""))
	q.waitState(held, "COMPLETED")
}

func TestJobKeepsItsQOSIfItsNewAccountAllowsIt(t *testing.T) {
	q := newJobQueue(t)
	q.putSite(&v1.Site{
		Users:    []*v1.User{{Name: "ada", Uid: ada, Gid: 100, Home: "/home/ada", Herds: []string{"analytics", "other"}}},
		Qos:      []*v1.QOS{{Name: "normal"}, {Name: "urgent"}, {Name: "long"}},
		Accounts: []*v1.JobAccount{{Name: "analytics", Qos: []string{"normal", "urgent", "long"}}, {Name: "other", Qos: []string{"normal", "urgent"}}},
	})
	for qos, want := range map[string]string{"urgent": "urgent", "long": "normal"} {
		id := q.sbatch(&v1.JobSpec{Qos: qos, Begin: time.Now().Add(time.Hour).Unix()})
		q.mustUpdate(ada, id, "", &v1.JobUpdate{Herd: new("other")})
		if got := q.listJobs(ada, id)[0].Spec.Qos; got != want {
			t.Errorf("a job of QOS %s now has %s, want %s", qos, got, want)
		}
	}
}
