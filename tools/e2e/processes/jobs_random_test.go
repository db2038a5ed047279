//go:build cluster

package processes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/runink/runink/tools/differential/slurm"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// TestRandomSlurmCommands runs generated commands against Slurm 24.11 and Runink. RUNINK_SEED is the first seed, and
// RUNINK_COMMANDS the least number of commands.
//
//test:covers controlplane/services/jobs agent/jobinit internal/slurm tools/differential/slurm
func TestRandomSlurmCommands(t *testing.T) {
	seed, seedErr := strconv.ParseUint(cmp.Or(os.Getenv("RUNINK_SEED"), "1"), 10, 64)
	commands, commandsErr := strconv.Atoi(cmp.Or(os.Getenv("RUNINK_COMMANDS"), "300"))
	if err := errors.Join(seedErr, commandsErr); err != nil {
		t.Fatal(err)
	}
	p := newClusterPair(t)
	judge, err := slurm.New(t.Context(), p.slurmCluster(), p.runinkCluster(), p.slurm.Root, p.root+"/home", p.name)
	if err != nil {
		t.Fatal(err)
	}
	if commands == 1 {
		judge.Trace = t.Output()
	}
	err = judge.CheckRefusals()
	for ; err == nil && judge.Commands() < commands; seed++ {
		var failures []string
		failures, err = judge.Run(seed)
		for _, failure := range failures {
			t.Error(failure)
		}
		t.Logf("seed %d ends after command %d", seed, judge.Commands())
	}
	if err := errors.Join(err, judge.Close()); err != nil {
		t.Errorf("before seed %d: %v", seed, err)
	}
	t.Log("\n" + judge.Summary())
}

// clusterPair is a Runink cluster and a Slurm 24.11, as slurm.Cluster describes them.
type clusterPair struct {
	*jobSite
	slurm *servers.Slurm
	name  string
}

// userIDs returns the uid and gid of one of the generator's users.
func userIDs(user string) (uid, gid int) {
	if user == slurm.Root {
		return 0, 0
	}
	offset := map[string]int{slurm.Ada: 0, slurm.Bob: 100}[user]
	return jobUID + offset, jobGID + offset
}

func newClusterPair(t *testing.T) *clusterPair {
	p := &clusterPair{jobSite: newJobSite(t.Context(), t)}
	gpus, err := os.ReadFile(filepath.Join(p.host.Settings(), "gpus"))
	n3 := p.hosts[1]
	err = errors.Join(err, os.WriteFile(filepath.Join(n3.Settings(), "gpus"), gpus, 0o644), n3.Signal(namespaces.Agent, syscall.SIGKILL), n3.Start(namespaces.Agent))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"node label n2 pool- gpus=true", "node label n3 gpus=true fast=true", "herd put other", "qos put normal", "qos put urgent",
		"job-account put lab --qos normal,urgent", "job-account put other --qos normal,urgent", "licence put matlab --count 10",
		"notify mail-server 127.0.0.1:25 --from runink@example.org --job-domains example.org", // Without it, jobs lose --mail-type. Nothing listens there.
		"priority --age 0 --fair-share 0 --qos 0 --partition 1000",
		fmt.Sprint("slurm --release 24.11 --first-job-id ", slurm.RuninkFirstID),
	} {
		p.mustRun(strings.Fields(line)...)
	}
	var users []servers.SlurmUser
	for _, name := range []string{slurm.Ada, slurm.Bob} {
		uid, gid := userIDs(name)
		p.mustRun("user", "put", name, "--uid", fmt.Sprint(uid), "--gid", fmt.Sprint(gid), "--herds", "lab,other")
		users = append(users, servers.SlurmUser{Name: name, UID: uid, GID: gid, Accounts: []string{"lab", "other"}})
	}
	first := slurm.Configuration{Partitions: []slurm.Partition{{Name: "main", Default: true, MemoryPerCPU: 64}, {Name: "gpu", MemoryPerCPU: 64}}}
	if err := p.configureRunink(first); err != nil {
		t.Fatal(err)
	}
	p.mustRun("partition", "delete", "batch")
	p.mustRun("partition", "delete", "all")
	nodes := p.slurmNodes(t, `[ $(sinfo -hN -p main -t idle -o %G | grep -c gpu) = 2 ] && sinfo -hn n4 -t idle | grep n4`)
	p.name = strings.TrimSpace(p.runCase(t, p.runinkShell, "scontrol show config | sed -n 's/^ClusterName *= //p'").stdout)
	p.slurm = servers.StartSlurm(t, servers.SlurmConfig{
		Release: servers.Slurm2411, Cluster: p.name, Host: p.host.Name, Nodes: nodes, Users: users, QOS: []string{"urgent"},
		Settings: []string{
			fmt.Sprint("FirstJobId=", slurm.SlurmFirstID), "AccountingStorageTRES=gres/gpu,gres/gpu:h100,license/matlab", "Licenses=matlab:10",
			"JobAcctGatherType=jobacct_gather/linux", "PriorityWeightPartition=1000", "DisableRootJobs=YES",
			// Slurm's backfill pass occasionally starts a job before its main scheduler, and then turns no time limit into 365 days.
			"SchedulerParameters=batch_sched_delay=0,sched_min_interval=0,sched_interval=1,bf_interval=-1",
			"PartitionName=gpu Nodes=n[2-3]", "PartitionName=main Nodes=n[2-4] Default=YES",
		},
	})
	return p
}

func (p *clusterPair) runinkCluster() slurm.Cluster {
	return slurm.Cluster{Configure: p.configureRunink, Shell: func(ctx context.Context, user, line string) *exec.Cmd {
		uid, gid := userIDs(user)
		return p.host.Shell(ctx, uid, gid, "/", "PATH="+p.root+"/software/bin:$PATH; "+line)
	}}
}

func (p *clusterPair) slurmCluster() slurm.Cluster {
	return slurm.Cluster{Configure: p.configureSlurm, Shell: func(ctx context.Context, user, line string) *exec.Cmd {
		uid, gid := userIDs(user)
		return p.slurm.Shell(ctx, uid, gid, "/", line)
	}}
}

func (p *clusterPair) configureRunink(c slurm.Configuration) error {
	lines := []string{"node resume n4"}
	if c.Drained {
		lines[0] = "node drain n4 --reason repair"
	}
	for _, x := range c.Partitions {
		lines = append(lines, fmt.Sprintf("partition put %s --nodes-with %s --default=%t --max-time %dm --default-time %dm --memory-per-cpu %dMi --priority %d --tier %d --cpu-share %g",
			x.Name, map[string]string{"main": "compute", "gpu": "gpus"}[x.Name], x.Default, x.MaxTime, x.DefaultTime, x.MemoryPerCPU, x.Priority, x.Tier, min(1, float64(runtime.NumCPU())/8)))
	}
	for _, line := range lines {
		if _, err := p.c.Run(p.t.Context(), strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

func (p *clusterPair) configureSlurm(c slurm.Configuration) error {
	script := "set -e; sinfo -hn n4 -t drain | grep -q n4 && scontrol update NodeName=n4 State=RESUME\n"
	if c.Drained {
		script += "scontrol update NodeName=n4 State=DRAIN Reason=repair\n"
	}
	// A default time cannot be removed from a partition. Slurm lists partitions in the order of their creation.
	script += "scontrol delete PartitionName=gpu; scontrol delete PartitionName=main\n"
	for _, x := range slices.Backward(c.Partitions) {
		script += fmt.Sprintf("scontrol create PartitionName=%s Nodes=%s MinNodes=0 DefMemPerCPU=%d PriorityJobFactor=%d PriorityTier=%d",
			x.Name, map[string]string{"main": "n[2-4]", "gpu": "n[2-3]"}[x.Name], x.MemoryPerCPU, x.Priority, x.Tier)
		for setting, isSet := range map[string]bool{
			" Default=YES": x.Default, fmt.Sprint(" MaxTime=", x.MaxTime): x.MaxTime > 0, fmt.Sprint(" DefaultTime=", x.DefaultTime): x.DefaultTime > 0,
		} {
			if isSet {
				script += setting
			}
		}
		script += "\n"
	}
	if out, err := p.slurm.Shell(p.t.Context(), 0, 0, "/", script).CombinedOutput(); err != nil {
		return fmt.Errorf("configure Slurm: %w\n%s", err, out)
	}
	return nil
}
