//go:build cluster

package sites

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/slurmimport"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/slurm/slurmconf"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

const (
	nodeCPUs, nodeMiB = 4, 8000
	firstGID          = 3100
)

// RUNINK_SEED is the first seed, and RUNINK_SITES their number.
//
//test:covers internal/slurm/slurmconf controlplane/services/site controlplane/services/jobs cmd/runink/admin/slurmimport
func TestImportedSiteAdmitsTheSameJobs(t *testing.T) {
	first := testenv.Uint(t, "RUNINK_SEED", 1)
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_SITES", 2); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := generator{rand.New(rand.NewPCG(seed, 0))}
			s, jobs := g.site(), make([]submission, 300)
			for i := range jobs {
				jobs[i] = g.submission(s)
			}
			compare(t, s, jobs)
		})
	}
}

func compare(t *testing.T, s *site, jobs []submission) {
	slurm := startSlurm(t, s)
	runink := startRunink(t)
	runink.setSlurm(t, "")
	for range 2 { // A repeated import must give the same result.
		runink.importFrom(t, slurm)
	}
	compareAnswers(t, s, jobs, slurm, runink)

	// With forwarding, the partitions that exist count as moved.
	runink.setSlurm(t, "/usr/bin")
	changeAccounting(t, slurm, s.changes)
	runink.importFrom(t, slurm)
	compareAnswers(t, s, jobs, slurm, runink)
}

func compareAnswers(t *testing.T, s *site, jobs []submission, slurm *servers.Slurm, runink cluster) {
	accepted, otherCause, tooLarge := 0, 0, 0
	for i, want := range slurmAnswers(t, slurm, jobs) {
		x := jobs[i]
		got := runink.answer(t, x)
		isAccepted := func(answer string) bool { return strings.HasPrefix(answer, "using ") }
		switch {
		case isAccepted(want) && got == want, isAccepted(want) && isAccepted(got) && s.mayAddCPUs(x):
			accepted++
		case !isAccepted(want) && strings.Contains(got, want):
		case !isAccepted(want) && !isAccepted(got) && !isAboutAccess(want):
			otherCause++ // A job may have several faults, and Slurm checks its size and features earlier.
		case strings.Contains(want, "inactive or drain") && regexp.MustCompile(`is not a (member of account|user)`).MatchString(got):
			otherCause++ // Both are true.
		case isAccepted(want) && strings.Contains(got, "needs more cpu than QOS") && (s.mayAddCPUs(x) || strings.Contains(s.settingsOf(x.spec.Partition), "EXCLUSIVE")):
			tooLarge++ // Slurm compares only the requested CPUs with the limit at submission.
		default:
			t.Errorf("%s %v:%s\n  partition: %s\n  Slurm: %s\n  Runink: %s", x.user.name, x.user.groups, x.options, s.settingsOf(x.spec.Partition), want, got)
		}
	}
	t.Logf("%d jobs: %d accepted, %d rejected with another text, %d rejected only here because their allocation exceeds a QOS limit", len(jobs), accepted, otherCause, tooLarge)
	if t.Failed() {
		t.Log(strings.Join(slices.Concat(s.accounting, s.changes), "\n"))
	} else if accepted == 0 {
		t.Error("no job was accepted, so the site tests nothing")
	}
}

func isAboutAccess(text string) bool {
	return regexp.MustCompile(`account/partition|Invalid qos|permission denied|group not permitted|inactive or drain`).MatchString(text)
}

func (s *site) settingsOf(name string) string {
	name = cmp.Or(name, s.partitions[s.defaultPartition].name)
	return s.partitions[slices.IndexFunc(s.partitions, func(p partition) bool { return p.name == name })].settings
}

// mayAddCPUs reports whether a job may get more CPUs for its memory. sbatch --test-only does not count those.
func (s *site) mayAddCPUs(x submission) bool {
	return strings.Contains(s.settingsOf(x.spec.Partition), "MaxMemPerCPU") && strings.Contains(x.options, "--mem")
}

func (s *site) gidOf(group string) int { return firstGID + slices.Index(s.groups, group) }

func appendTo(t *testing.T, file, text string) {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func asRoot(t *testing.T, slurm *servers.Slurm, script string) string {
	t.Helper()
	cmd := slurm.Shell(t.Context(), 0, 0, slurm.Dir, "bash -e")
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

// startSlurm configures Slurm for a site, and leaves its dumps in its directory.
func startSlurm(t *testing.T, s *site) *servers.Slurm {
	c := servers.SlurmConfig{Release: servers.Slurm2411, Host: "n1", QOS: s.qos, Settings: []string{"AccountingStorageEnforce=associations,limits,qos", "PartitionName=all Nodes=ALL"}}
	for i, features := range []string{"CPU_GEN:RME", "CPU_GEN:RME,ib+", "CPU_GEN:RME,ib+"} {
		c.Nodes = append(c.Nodes, servers.SlurmNode{Name: fmt.Sprint("w", i+1), CPUs: nodeCPUs, Memory: nodeMiB, Features: features})
	}
	slurm := servers.StartSlurm(t, c)
	for _, u := range s.users {
		appendTo(t, filepath.Join(slurm.Dir, "passwd"), fmt.Sprintf("%s:x:%d:%d::/home:/bin/sh\n", u.name, u.uid, s.gidOf(u.groups[0])))
	}
	for _, group := range s.groups {
		var members []string
		for _, u := range s.users {
			if slices.Contains(u.groups[1:], group) {
				members = append(members, u.name)
			}
		}
		appendTo(t, filepath.Join(slurm.Dir, "group"), fmt.Sprintf("%s:x:%d:%s\n", group, s.gidOf(group), strings.Join(members, ",")))
	}
	for _, p := range s.partitions {
		appendTo(t, filepath.Join(slurm.Dir, "etc/slurm.conf"), "PartitionName="+p.name+" "+p.settings+"\n")
	}
	changeAccounting(t, slurm, s.accounting)
	return slurm
}

// changeAccounting runs sacctmgr with each of the arguments, and writes new dumps.
func changeAccounting(t *testing.T, slurm *servers.Slurm, commands []string) {
	asRoot(t, slurm, "sacctmgr -i "+strings.Join(commands, "\nsacctmgr -i ")+`
		scontrol reconfigure
		for i in $(seq 600); do [ "$(sinfo -hNp all -t idle -r | wc -l)" = 3 ] && break; sleep 0.5; done
		sacctmgr dump test file=cluster.cfg
		sacctmgr --parsable2 show qos >qos.txt
		scontrol show assoc_mgr >qos-usage.txt
		sshare --all --parsable2 --format=Account,User,RawUsage,GrpTRESRaw >usage.txt`)
}

// slurmAnswers returns, for each job, "using N processors in partition P" or the text of the error.
func slurmAnswers(t *testing.T, slurm *servers.Slurm, jobs []submission) (answers []string) {
	var script strings.Builder
	for _, x := range jobs {
		fmt.Fprintf(&script, "setpriv --reuid %d --regid $(id -g %s) --init-groups sbatch --test-only%s --wrap true 2>&1 | tail -1\n", x.user.uid, x.user.name, x.options)
	}
	noise := regexp.MustCompile(`^.*(allocation failure: | to start at \S+ (a )?)| on nodes \S+`)
	for line := range strings.Lines(asRoot(t, slurm, script.String())) {
		answers = append(answers, noise.ReplaceAllString(strings.TrimSpace(line), ""))
	}
	if len(answers) != len(jobs) {
		t.Fatalf("Slurm gave %d answers for %d jobs: %q", len(answers), len(jobs), answers)
	}
	return answers
}

// cluster is Runink, as its submit host n1 sees it.
type cluster struct {
	jobs v1.JobServiceClient
	api  *apiclient.Client // for the operator
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startRunink(t *testing.T) cluster {
	c, ctx := inprocess.OneNode(t), t.Context()
	for _, name := range []string{"w1", "w2", "w3"} {
		w := c.Worker(name, inprocess.NewLiveSet())
		w.Capacity.MilliCpu, w.Capacity.Memory, w.Jobs = 1000*nodeCPUs, nodeMiB<<20, true
		w.Start()
		c.WaitReady(name)
	}
	api := c.Operator()
	must(t, inprocess.ErrOf(v1.NewSiteServiceClient(api).Put(ctx, &v1.PutSiteRequest{Site: &v1.Site{Mounts: []*v1.Mount{{Name: "home", Path: "/home"}}}})))
	must(t, inprocess.ErrOf(v1.NewNodeServiceClient(api).Label(ctx, &v1.LabelNodeRequest{Name: "n1", Set: map[string]string{"submit-host": "true"}})))
	return cluster{v1.NewJobServiceClient(c.AsNode(c.Nodes["n1"].NodeDir())), api}
}

func (c cluster) setSlurm(t *testing.T, forwardTo string) {
	settings := &v1.SlurmSettings{ForwardTo: forwardTo, FirstJobId: plain.SuggestedFirstJobID}
	must(t, inprocess.ErrOf(v1.NewSiteServiceClient(c.api).Put(t.Context(), &v1.PutSiteRequest{Site: &v1.Site{Slurm: settings}})))
}

func (c cluster) importFrom(t *testing.T, slurm *servers.Slurm) {
	in := func(name string) string { return filepath.Join(slurm.Dir, name) }
	before, err := slurmimport.ReadCluster(t.Context(), c.api)
	must(t, err)
	dumps := []string{in("cluster.cfg"), in("qos.txt"), in("usage.txt"), in("qos-usage.txt")}
	plan, err := slurmconf.Translate(slurmconf.Files{Conf: in("etc/slurm.conf"), Dumps: dumps, Passwd: in("passwd"), Group: in("group"), Prune: true}, before)
	must(t, err)
	must(t, slurmimport.Apply(t.Context(), c.api, plan))
}

// answer submits a held job, and describes the result like slurmAnswers.
func (c cluster) answer(t *testing.T, x submission) string {
	uid := uint32(x.user.uid)
	resp, err := c.jobs.Submit(t.Context(), &v1.SubmitJobRequest{CallerUid: uid, Spec: x.spec, Hold: true, Script: &v1.JobScript{Text: []byte("#!/bin/sh\n")}})
	if err != nil {
		return err.Error()
	}
	stream, err := c.jobs.List(t.Context(), &v1.ListJobsRequest{CallerUid: uid, Ids: []uint64{resp.Id}})
	var jobs []*v1.Job
	for err == nil {
		var m *v1.ListJobsResponse
		m, err = stream.Recv()
		jobs = append(jobs, m.GetJobs()...)
	}
	if !errors.Is(err, io.EOF) || len(jobs) != 1 {
		t.Fatalf("list job %d: %v, %v", resp.Id, jobs, err)
	}
	return fmt.Sprintf("using %d processors in partition %s", jobs[0].Cpus, jobs[0].Spec.Partition)
}
