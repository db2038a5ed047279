package ui_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// The UIDs of jobSite's users. Only eve is in the herd "other".
const ada, bob, eve = 2001, 2002, 2003

const jobMarkup = "<img src=x>"

// jobSite is a cluster whose only node, n1, has 8 CPUs and 4 GPUs, and is in two partitions. Its jobs stay running.
type jobSite struct {
	*inprocess.Cluster
	host     *service.Host
	jobs     v1.JobServiceClient // authenticated as n1
	operator string              // a session token
	url      string
}

func newJobSite(t *testing.T, tune ...func(service.Set)) *jobSite {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.Timeout, c.Tune = 8*time.Minute, tune
	hosts := c.TrackHosts()
	n := c.NewNode("n1", nil, "")
	c.StartNode(n)
	if _, err := c.SendBootstrap(n, rand.Text()); err != nil {
		t.Fatal(err)
	}
	c.PutHerd("analytics", &v1.Resources{})
	c.PutHerd("other", &v1.Resources{})
	a := c.NewAgent(n, inprocess.NewLiveSet())
	a.Capacity, a.GPUs = &v1.Resources{MilliCpu: 8000, Memory: 64 << 30, Disk: 1 << 40}, []string{"h100", "h100", "h100", "h100"}
	a.Jobs, a.Work = true, inprocess.BlockUntil(nil, inprocess.Success(nil))
	a.Start()
	c.WaitReady("n1")
	s := &jobSite{Cluster: c, host: hosts.WaitLeader(c), jobs: v1.NewJobServiceClient(a.API), url: "https://" + n.Addr + "/ui/"}
	user := func(name string, uid uint32, herd string) *v1.User {
		return &v1.User{Name: name, Uid: uid, Gid: 100, Home: "/home", Herds: []string{herd}, Logins: []string{"account:" + herd + "/" + name}}
	}
	s.must(v1.NewSiteServiceClient(c.Operator()).Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{
		Users:  []*v1.User{user("ada", ada, "analytics"), user("bob", bob, "analytics"), user("eve", eve, "other")},
		Mounts: []*v1.Mount{{Name: "home", Path: "/home"}},
		Partitions: []*v1.Partition{
			{Name: "batch", Selector: "node=n1", IsDefault: true, MaxTimeSeconds: 86400, MemoryPerCpu: 4 << 30, MilliCpu: 1000},
			{Name: "gpu", Selector: "node=n1", MaxTimeSeconds: 86400, MemoryPerCpu: 4 << 30, MilliCpu: 1000},
		},
	}}))
	s.must(v1.NewNodeServiceClient(c.Operator()).Label(c.Context(), &v1.LabelNodeRequest{Name: "n1", Set: map[string]string{"submit-host": "true"}}))
	session, err := v1.NewLoginServiceClient(c.Operator()).Open(c.Context(), &v1.OpenSessionRequest{Client: "a test"})
	s.must(session, err)
	s.operator = session.GetToken()
	return s
}

func (s *jobSite) must(_ any, err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

func jobRequest(uid uint32, spec *v1.JobSpec) *v1.SubmitJobRequest {
	spec.WorkDir = "/home/project"
	return &v1.SubmitJobRequest{RequestId: rand.Text(), CallerUid: uid, Spec: spec, Script: &v1.JobScript{Text: []byte("#!/bin/sh\nsrun train '" + jobMarkup + "'\n")}}
}

func (s *jobSite) sbatch(uid uint32, spec *v1.JobSpec) {
	s.T.Helper()
	s.must(s.jobs.Submit(s.Context(), jobRequest(uid, spec)))
}

// fill submits jobs 1 and 2, which run, job 3, which waits for its begin time, and array 4, of which 3 elements run.
func (s *jobSite) fill() {
	s.sbatch(ada, &v1.JobSpec{Name: "train " + jobMarkup, Partition: "gpu", CpusPerTask: 4, PerNode: map[string]int64{"gpu": 2}})
	s.sbatch(eve, &v1.JobSpec{Name: "confidential"})
	s.waitForJobs(0, 2)
	s.sbatch(bob, &v1.JobSpec{Name: "nightly", Partition: "batch,gpu", Begin: time.Now().Unix() + 7200})
	s.sbatch(bob, &v1.JobSpec{Name: "sweep", Array: "1-1999:2"})
	s.waitForJobs(998, 5)
}

func (s *jobSite) waitForJobs(wantPending, wantRunning int64) {
	s.Eventually("the jobs have started", func() error {
		v, err := s.host.Barn.View(s.Context(), barn.Stale)
		s.must(v, err)
		if pending, running, err := jobs.Count(v); err != nil || pending != wantPending || running != wantRunning {
			return fmt.Errorf("%d pending and %d running: %w", pending, running, err)
		}
		return nil
	})
}

func (s *jobSite) login(key string) *inprocess.Browser {
	b := s.Browser(s.Nodes["n1"])
	b.Login(key, "/ui/")
	return b
}

// checkPage matches the content of a page against two regular expressions.
func checkPage(b *inprocess.Browser, path, want, unwanted string) error {
	_, body := b.Do(http.MethodGet, "/ui/"+path, nil)
	_, body, _ = strings.Cut(body, "<main")
	if !regexp.MustCompile("(?s)"+want).MatchString(body) || regexp.MustCompile("(?s)"+unwanted).MatchString(body) {
		return fmt.Errorf("/ui/%s: want %q without %q:\n%s", path, want, unwanted, body)
	}
	return nil
}

func (s *jobSite) awaitPage(b *inprocess.Browser, path, want, unwanted string) {
	s.T.Helper()
	s.Eventually(path, func() error { return checkPage(b, path, want, unwanted) })
}

func TestJobPages(t *testing.T) {
	s := newJobSite(t)
	s.fill()
	s.must(s.jobs.Change(s.Context(), &v1.ChangeJobRequest{CallerUid: bob, Id: 4, Action: "cancel", Indexes: "1801-1999"}))
	operator, viewer := s.login(s.operator), s.login(s.CreateKey("analytics", "viewer"))
	owner, colleague := s.login(s.CreateAccount("ada", service.Runner).Key), s.login(s.CreateAccount("bob", service.Admin).Key)
	for _, c := range []struct {
		as                   *inprocess.Browser
		path, want, unwanted string
	}{
		{operator, "queue", "5 running.*898 pending.*confidential", `id="job-5"`},
		{viewer, "queue", "4 running.*sweep.*BeginTime", "confidential"},
		{viewer, "queue?herd=other&state=running", "No jobs match", "confidential"},
		{viewer, "queue?partition=gpu", "train.*nightly", "sweep"},
		{viewer, "queue?partition=batch", "nightly", "train"},
		{viewer, "queue?user=bob&state=running", "sweep", "train|nightly"},
		{viewer, "queue?state=cancelled", `id="job-4".*100 cancelled`, "train"},
		{viewer, "queue?q=3", "nightly", "sweep"},
		{viewer, "queue?sort=-job", "sweep.*nightly.*train", jobMarkup},
		{viewer, "queue?sort=colour", "no column", "sweep"},
		{viewer, "queue?after=999", "sweep", "No jobs match"},
		{viewer, "nodes/n1?after=50", "train", "First page"},
		{viewer, "queue?state=PENDING", "selected>pending.*nightly", "train"},
		{viewer, "queue?state=NODE_FAIL", "selected>node fail", "train"},
		{viewer, "queue?state=held", "unknown state", "No jobs match"},
		{viewer, "jobs/4?state=RUNNING", ">running<", ">pending<"},
		{viewer, "nodes?state=down", "unknown state.*lost", "No node"},
		{viewer, "", "sweep.*3 running", "sweep.*sweep"},
		{viewer, "?jobs=no", "No matching runs", "sweep"},
		{viewer, "jobs/2", "job 2 not found", "confidential"},
		{viewer, "jobs/x", "not a job ID", "Request"},
		{viewer, "jobs/3", "waiting for its begin time", "Usage"},
		{viewer, "jobs/4?state=running", "3 running.*897 pending.*100 cancelled", ">pending<"},
		{viewer, "jobs/5", "index 1<", "Elements"},
		{viewer, "jobs/4_1", "running.*index 1<.*Usage", "Elements"},
		{viewer, "jobs/4_1701", "Why it is waiting.*index 1701<", "Elements"},
		{viewer, "jobs/4_1801", "cancelled.*index 1801<", "status 0"},
		{viewer, "jobs/4_2", "job 4_2 not found", "sweep"},
		{viewer, "queue?q=4_1701", ">1 pending.*sweep", "3 running"},
		{viewer, "search?q=4_3", "/ui/jobs/4_3", "sweep"},
		{owner, "jobs/1/script", "srun train", jobMarkup},
		{colleague, "jobs/1/script", "only ada may read", "srun"},
		{viewer, "jobs/1/script", "Not allowed", "srun"},
		{operator, "jobs/1/script", "no batch job user", "srun"},
		{viewer, "nodes/n1", "8 of 8.*2 of 4.*train", "confidential|Attestation"},
		{viewer, "nodes/n1", "Job CPUs.*train.*>4</td>", "in partition"},
		{operator, "nodes/n1", "confidential.*Attestation", jobMarkup},
		{operator, "nodes/n1/power", "no registered BMC", "State"},
		{viewer, "nodes/n1/power", "Not allowed", "State"},
		{viewer, "nodes/none", "not found", "Labels"},
		{viewer, "nodes?state=lost", "No node is in this state", "node-n1"},
		{viewer, "nodes?label=node%3Dn1", "node-n1", "No matching"},
		{viewer, "nodes?label=node%3Dn", "No matching", "node-n1"},
		{viewer, "nodes?label=submit-host", "node-n1", "No matching"},
		{viewer, "cluster", "1 of 1.*8 of 8.*2 of 4.*Partitions", "of 16"},
		{viewer, "cluster?hours=721", "720", "Partitions"},
	} {
		if err := checkPage(c.as, c.path, c.want, c.unwanted); err != nil {
			t.Error(err)
		}
	}

	first, err := s.Runs().List(s.Context(), &v1.ListRunsRequest{FoldArrays: true, Limit: 1})
	s.must(first, err)
	if _, body := viewer.Do(http.MethodGet, "/ui/?after="+first.Runs[0].Id, nil); strings.Contains(body, "sweep") || !strings.Contains(body, "train") {
		t.Errorf("the page after an array must list only the other runs:\n%s", body)
	}
}

func TestPagesShowInterruptedWork(t *testing.T) {
	s := newJobSite(t)
	s.sbatch(ada, &v1.JobSpec{Name: "train", CpusPerTask: 2, PerNode: map[string]int64{"gpu": 1}})
	s.sbatch(bob, &v1.JobSpec{Name: "sweep", Array: "7"})
	s.waitForJobs(0, 2)
	b := s.login(s.operator)
	change := func(action string, id uint64) {
		s.must(v1.NewJobServiceClient(s.Operator()).Change(s.Context(), &v1.ChangeJobRequest{Id: id, Action: action}))
	}
	s.awaitPage(b, "cluster", "3 of 8", "unavailable")
	s.must(v1.NewNodeServiceClient(s.Operator()).Drain(s.Context(), &v1.DrainNodeRequest{Name: "n1", Reason: "repair"}))
	s.awaitPage(b, "cluster", `(>5 unavailable.*>52\D[^<]*unavailable.*>3 unavailable.*){2}`, ">8 unavailable")
	for milliCPU, want := range map[int64]string{1000: "3 of 8", 500: "6 of 16", 250: "12 of 32"} {
		p := &v1.Partition{Name: "shared", Selector: "node=n1", MemoryPerCpu: 1 << 30, MilliCpu: milliCPU}
		s.must(v1.NewSiteServiceClient(s.Operator()).Put(s.Context(), &v1.PutSiteRequest{Site: &v1.Site{Partitions: []*v1.Partition{p}}}))
		s.awaitPage(b, "cluster", ">shared<.*"+want, "of 64<")
		s.awaitPage(b, "nodes/n1", "partition shared<.*"+want+".*Host CPUs.*3 of 8", "of 64<")
	}
	change("suspend", 1)
	s.awaitPage(b, "nodes/n1", ">suspended<", ">suspended<.*>suspended<")
	change("suspend", 2)
	s.awaitPage(b, "nodes/n1", ">suspended<.*>suspended<", ">running<|data-seconds")
	change("resume", 1)
	s.awaitPage(b, "nodes/n1", ">running<", ">running<.*>running<")
	change("cancel", 1)
	change("cancel", 2)
	for _, path := range []string{"jobs/1", "jobs/2", "jobs/2_7"} {
		s.awaitPage(b, path, ">cancelled<", "status 0")
	}
}

func TestPagesShowMaintenanceWindows(t *testing.T) {
	s := newJobSite(t)
	b, now := s.login(s.CreateKey("analytics", "viewer")), time.Now().Unix()
	reserve := func(name string, start int64, maintenance bool) {
		r := &v1.Reservation{Name: name, Nodes: []string{"n1"}, Start: start, End: start + 3600, Users: []string{"ada"}, Maintenance: maintenance}
		s.must(v1.NewSiteServiceClient(s.Operator()).Put(s.Context(), &v1.PutSiteRequest{Site: &v1.Site{Reservations: []*v1.Reservation{r}}}))
	}
	reserve("course", now, false)
	reserve("later", now+7200, true)
	s.awaitPage(b, "cluster", "1 ready", "unavailable|maintenance")
	reserve("firmware", now, true)
	s.awaitPage(b, "cluster", "0 of 1.*>8 unavailable.*1 maintenance.*>8 unavailable", "1 ready")
	s.awaitPage(b, "nodes/n1", ">maintenance<.*window firmware until", ">ready<")
	s.awaitPage(b, "nodes?state=ready", "No node is in this state", "node-n1")
	s.awaitPage(b, "nodes?state=maintenance", "node-n1", "No node")
}

// An operator follows a job from the queue to its node, and sees its usage and its end without a reload.
//
//test:covers controlplane/apiserver/ui/static controlplane/services/jobs/usagehistory
func TestJobPagesInABrowser(t *testing.T) {
	s := newJobSite(t)
	s.fill()
	s.Submit(inprocess.SlicesPlan(1, plan.Requires{MilliCPU: 64_000}, plan.Affinity{}))
	list, err := s.Runs().List(s.Context(), &v1.ListRunsRequest{Search: "train"})
	s.must(list, err)
	start, operator := time.Now(), s.login(s.operator)
	s.Eventually("the job has a history", func() error {
		micros := time.Since(start).Microseconds()
		s.must(s.jobs.ReportUsage(s.Context(), &v1.ReportUsageRequest{Jobs: []*v1.AttemptUsage{{
			Key:   &v1.SliceKey{Run: list.Runs[0].Id, Epoch: 1},
			Usage: &v1.Usage{UserMicros: 3 * micros, PeakMemory: 4000 * micros, Gpus: &v1.GPUUsage{Utilization: 150, Measured: 2, PeakMemory: 90 << 30}},
		}}}))
		if _, body := operator.Do(http.MethodGet, "/ui/jobs/1", nil); !strings.Contains(body, "Busy CPUs") {
			return fmt.Errorf("no chart in %s", body)
		}
		return nil
	})

	b := servers.Browse(t, s.Context())
	b.Open(s.url)
	b.Enter("#key", s.operator)
	b.CheckLayout("runs-with-array")
	b.Enter("#array-4 a", "")
	b.WaitForText("#elements", "997 pending")
	b.CheckLayout("array")
	b.Enter("nav a[href='/ui/queue']", "")
	b.WaitForText("#pipelines", "test")
	b.CheckLayout("queue")
	b.Enter("#job-1 a", "")
	b.WaitForText("#usage", "75 %")
	b.CheckLayout("job")
	b.Enter("#nodes a", "")
	s.must(v1.NewNodeServiceClient(s.Operator()).Drain(s.Context(), &v1.DrainNodeRequest{Name: "n1", Reason: "GPU 3 reported Xid 79"}))
	b.WaitForText("#node", "Xid 79")
	b.CheckLayout("node")
	b.Enter("#runs a[href='/ui/jobs/1']", "")
	s.must(s.jobs.Change(s.Context(), &v1.ChangeJobRequest{CallerUid: ada, Id: 1, Action: "cancel"}))
	b.WaitForText("#title", "cancelled")
	b.Enter("nav a[href='/ui/cluster']", "")
	b.WaitForText("#problems", "Xid 79")
	b.CheckLayout("cluster-new")
	b.CheckNoErrors(s.url)
}
