package admin_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/configfile"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/slurm/admin"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

type cluster struct {
	*inprocess.Cluster
	t       *testing.T
	command admin.Command // the template for each command
	stdin   string
}

func start(t *testing.T, workers ...string) *cluster {
	c := &cluster{Cluster: inprocess.OneNode(t), t: t}
	for _, name := range workers {
		c.JoinWorker(name)
	}
	api := c.Operator()
	status, err := v1.NewClusterServiceClient(api).Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	c.command = admin.Command{Dial: func() (grpc.ClientConnInterface, error) { return api, nil }, HostCluster: status.Name, Immediate: true}
	return c
}

func (c *cluster) requireMatch(what, got, pattern string) {
	c.t.Helper()
	if got = strings.Join(strings.Fields(got), " "); !regexp.MustCompile(pattern).MatchString(got) {
		c.t.Fatalf("%s\ngave %s\nwant %s", what, got, pattern)
	}
}

// run checks a command's exit code, and its output with single spaces.
func (c *cluster) run(line string, wantCode int, wantOutput string) {
	c.t.Helper()
	words, err := cmdline.SplitWords(line)
	if err != nil {
		c.t.Fatal(err)
	}
	var out strings.Builder
	command := c.command
	command.Process = cmdline.NewProcess(words[0], &out, &out)
	command.Stdin = strings.NewReader(c.stdin)
	if code := command.Run(c.Context(), words[1:]); code != wantCode {
		c.t.Fatalf("%s exited with %d, want %d: %s", line, code, wantCode, &out)
	}
	c.requireMatch(line, out.String(), wantOutput)
}

func (c *cluster) export(sections ...string) string {
	config, err := v1.NewConfigurationServiceClient(c.Operator()).Export(c.Context(), &v1.ExportConfigurationRequest{Sections: sections})
	if err != nil {
		c.t.Fatal(err)
	}
	config.Revisions = nil
	data, err := configfile.Marshal(config)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(data)
}

func (c *cluster) expect(section, pattern string) {
	c.t.Helper()
	c.requireMatch("the export of "+section, c.export(section), pattern)
}

// reject checks that a command fails and changes no setting.
func (c *cluster) reject(line, wantOutput string) {
	c.t.Helper()
	before := c.export()
	c.run(line, 1, wantOutput)
	if after := c.export(); after != before {
		c.t.Fatalf("%s changed\n%s\nto\n%s", line, before, after)
	}
}

func (c *cluster) expectDrained(want string) {
	c.t.Helper()
	all, err := v1.NewNodeServiceClient(c.Operator()).List(c.Context(), &v1.ListNodesRequest{})
	var got string
	for _, n := range all.GetNodes() {
		if n.Cordoned {
			got += n.Name + ":" + n.DrainReason + " "
		}
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.requireMatch("the drained nodes", got, "^"+want+"$")
}

func (c *cluster) putPartition(p *v1.Partition) {
	p.MemoryPerCpu, p.MilliCpu = 1<<30, 1000
	if _, err := v1.NewSiteServiceClient(c.Operator()).Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{Partitions: []*v1.Partition{p}}}); err != nil {
		c.t.Fatal(err)
	}
}

func TestOnlyOperatorsOfThisCluster(t *testing.T) {
	c := start(t, "w1")
	const drain = "scontrol update NodeName=w1 State=DRAIN Reason=x"
	operator := c.command
	c.command.HostCluster = "other"
	c.reject(drain, "this host belongs to cluster other")
	c.command = operator
	herdAdmin := c.DialAs(c.CreateAccount("ci", service.Admin))
	c.command.Dial = func() (grpc.ClientConnInterface, error) { return herdAdmin, nil }
	c.reject(drain, "Access/permission denied.*account:analytics/ci is not an operator")
	c.command.Dial = func() (grpc.ClientConnInterface, error) { return nil, errors.New("no cluster is configured") }
	c.reject("sacctmgr add account lab", "no cluster is configured sacctmgr: hint: .*RUNINK_CONFIG")
	c.expectDrained("")
}

func TestNodes(t *testing.T) {
	c := start(t, "w1", "w2", "w3")
	c.reject("scontrol update NodeName=w1 State=DRAIN", "You must specify a reason")
	c.reject("scontrol update NodeName=w[1-4] State=DRAIN Reason=x Features=a", "Invalid node name specified.*w4")
	c.reject("scontrol update NodeName=w1 State=FUTURE", "Valid states are")
	c.reject("scontrol update NodeName=w1 Gres=gpu:2", "Update of this parameter is not supported: Gres")
	c.reject("scontrol update NodeName=w1", "No changes specified")
	c.expectDrained("")
	c.run("scontrol update nodename=w[1-2] state=drain reason='new disk'", 0, "^$")
	c.run("scontrol update State=DOWN node=w3 Reason=dead", 0, "^$")
	c.run("scontrol update NodeName=w2 Reason=fan", 0, "^$")
	c.expectDrained("w1:new disk w2:fan w3:dead")
	c.run("scontrol update NodeName=w1 State=UNDRAIN", 0, "^$")
	c.run("scontrol update node w2,w3 State=RESUME", 0, "^$")
	c.run("scontrol update NodeName=w1 Reason=x", 0, "only drained nodes have a reason")
	c.expectDrained("")

	c.putPartition(&v1.Partition{Name: "batch", Selector: "batch"})
	c.run("scontrol update NodeName=w1 Features=batch,ib,CPU_GEN:RME Weight=10", 0, "^$")
	c.run("scontrol update NodeName=w1 AvailableFeatures=nvme", 0, "^$")
	c.expect("node_labels", `labels: batch: "true" nvme: "true" slurm:weight: "10"$`)
	c.reject("scontrol update NodeName=w1 Features=submit-host", "is not a feature")
	c.reject("scontrol update NodeName=w1 Weight=heavy", "invalid label")
}

func TestPartitions(t *testing.T) {
	c := start(t)
	c.putPartition(&v1.Partition{Name: "a", Selector: "a", IsDefault: true})
	c.putPartition(&v1.Partition{Name: "b", Selector: "b", MaxNodes: 4})
	c.run("scontrol update PartitionName=b State=INACTIVE MaxTime=1-12 Default=YES AllowAccounts=Analytics AllowGroups=x,y", 0, "^$")
	c.expect("site.partitions", `name: a selector: a memory.* is_default: true max_time_seconds: 36h .*max_nodes: 4 herds: \[analytics\] down: true .*allow_groups: \[x, "y"\] closed: true$`)
	c.run("scontrol update Partition=b State=UP MaxTime=UNLIMITED AllowGroups=ALL AllowAccounts=ALL", 0, "^$")
	c.expect("site.partitions", `is_default: true memory_per_cpu: 1Gi milli_cpu: 1000 max_nodes: 4 outage_policy: continue outage_timeout_seconds: 5m$`)
	c.reject("scontrol update PartitionName=c State=UP", "Invalid partition name specified")
	c.reject("scontrol update PartitionName=b State=DOWN MaxTime=soon", "Invalid input: MaxTime=soon")
	c.reject("scontrol update PartitionName=b State=DOWN AllowAccounts=nobody", `herd "nobody" not found`)
	c.reject("scontrol update PartitionName=b AllowGroups+=x", "give the whole list")
	c.reject("scontrol update PartitionName=b MaxNodes+=1", "Invalid input")
	c.reject("scontrol update PartitionName=b MaxNodes=0", "a limit of 0")
}

func TestReservations(t *testing.T) {
	c := start(t, "w1", "w2")
	c.run("scontrol create reservation starttime=2100-01-01T00:00 duration=120 user=root flags=maint,ignore_jobs nodes=w[1-2]", 0, "^Reservation created: root_1$")
	c.run("scontrol create Reservation=course StartTime=now Duration=1:00:00 Accounts=analytics Nodes=w1", 0, "^Reservation created: course$")
	c.reject("scontrol create ReservationName=course StartTime=now Duration=1 Accounts=analytics Nodes=w2", "Duplicate reservation name")
	c.reject("scontrol create reservation Duration=1 Accounts=analytics Nodes=w2", "A start time must be given")
	c.reject("scontrol create reservation StartTime=now Accounts=analytics Nodes=w2", "An end time or duration must be given")
	c.reject("scontrol create reservation StartTime=2020-01-01 Duration=5 Accounts=analytics Nodes=w2", "Invalid time")
	c.run("scontrol delete ReservationName=course", 0, "^$")
	c.reject("scontrol delete ReservationName=course", "Requested reservation is invalid")
	c.run("scontrol update ReservationName=root_1 Nodes=w2", 0, "^Reservation updated.$")
	c.expect("site.reservations", `^site: reservations: - name: root_1 nodes: w2 start: \S+ end: \S+ maintenance: true$`)
}

func TestReboot(t *testing.T) {
	c := start(t, "w1", "w2")
	expectRollout := func(pattern string) {
		t.Helper()
		r, err := v1.NewRolloutServiceClient(c.Operator()).Get(c.Context(), &v1.GetRolloutRequest{})
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintln(r.Kind, r.Reason, r.Limits.BackfillSeconds, r.Limits.MaxUnavailable)
		for _, n := range r.Nodes {
			got += n.Name + ":" + n.Phase + " "
		}
		c.requireMatch("the rollout", got, pattern)
	}
	c.reject("scontrol reboot", "Missing node list")
	c.reject("scontrol reboot nextstate=UP w1", "Valid states: DOWN, RESUME")
	c.reject("scontrol reboot w[1-3]", "Invalid node name specified")
	c.run("scontrol reboot ASAP reason=microcode w[1-2]", 0, "^$")
	expectRollout(`^reboot microcode 0 2 w1:\w+ w2:\w+$`)
	c.run("scontrol cancel_reboot w2", 0, "^$")
	expectRollout(`w1:(pending|offline) w2:skipped$`)
	c.run("scontrol reboot nextstate=DOWN reason=disk w2", 0, "^$")
	expectRollout(`^reboot disk 31622400 1 w2:\w+$`)
	c.expectDrained("w2:disk")
}

// fakeGetent provides the Unix user ada.
func fakeGetent(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	dir := t.TempDir()
	script := "#!/bin/sh\ncase \"$*\" in\n*passwd*ada) echo ada:x:2001:2000::/u/ada:/bin/sh ;;\n*initgroups*ada) echo ada 2100 ;;\n*) exit 2 ;;\nesac\n"
	if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestAccountsUsersAndQOS(t *testing.T) {
	fakeGetent(t)
	c := start(t)
	c.run("sacctmgr add qos Long MaxWall=7-0 MaxTRESPerUser=cpu=64,gres/gpu:a100=2 Priority=5", 0, `^Adding QOS\(s\) Long$`)
	c.run("sacctmgr modify qos where name=long set MaxTRESPU=cpu=-1,mem=1G GrpTRESMins=cpu=600", 0, "^Modified qos... long$")
	c.expect("site", `budgets: - name: qos=long cpu_seconds: 10h .*priority: 5 max_time_seconds: 7d max_per_user: memory: 1Gi named: gpu/a100: 2 `)
	c.reject("sacctmgr modify qos long set Preempt=normal", "preemptable")

	c.run("sacctmgr add account chem_lab,bio Fairshare=10 GrpTRES=cpu=8", 0, `^Adding Account\(s\) chem_lab bio$`)
	c.reject("sacctmgr add account chem_lab", "^Nothing new added.$")
	c.reject("sacctmgr add account chem.lab", "belongs to another account")
	c.reject("sacctmgr add account x Parent=bio", "hierarchy")
	c.reject("sacctmgr add account x QOS=missing", `QOS "missing" not found`)
	c.run("sacctmgr modify account chem_lab set QOS+=long", 0, "chem_lab")
	c.expect("site.accounts", `name: chem-lab shares: 10 qos: \[normal, long\] names: slurm: chem_lab$`)
	c.expect("herds", `name: chem-lab quota: milli_cpu: 8000`)

	c.reject("sacctmgr add user bob Account=bio", "There is no uid for user 'bob'")
	c.reject("sacctmgr add user ada Account=x", "This account 'x' doesn't exist")
	c.run("sacctmgr add user name=ada Account=bio DefaultAccount=chem_lab MaxJobs=4", 0, `^Adding User\(s\) ada$`)
	c.expect("site.users", `uid: 2001 gid: 2000 groups: \[2100\] home: /u/ada herds: \[chem-lab, bio\] limits: jobs: 4`)
	c.run("sacctmgr modify user ada where account=bio set MaxJobs=-1 GrpTRESMins=gres/gpu=60", 0, "applies to all accounts")
	c.expect("site", `name: ada@bio gpu_seconds: 1h .*herds: \[chem-lab, bio\] (access: {} )?accounts`)
	c.reject("sacctmgr modify user bob set MaxJobs=1", "^Nothing modified$")
	c.reject("sacctmgr modify user ada MaxJobs=1", "after the keyword set")
	c.reject("sacctmgr delete user where account=bio", "a name is required")
	c.reject("sacctmgr delete account chem_lab", "default account of user ada")

	c.command.Immediate, c.stdin = false, "n\n"
	c.run("sacctmgr delete user ada", 0, `Would you like to commit changes\? \(N/y\): Changes Discarded$`)
	c.stdin = "y\n"
	c.run("sacctmgr delete user ada account=bio", 0, `\(N/y\):$`)
	c.run("sacctmgr remove qos long", 0, "Deleting QOS")
	c.expect("site", `^site: users: .*herds: \[chem-lab\] .*qos: \[normal\] `)
	c.run("sacctmgr delete account chem_lab", 0, "the herd chem-lab keeps its data")
	c.expect("site", `^site: accounts: - name: bio shares: 10 qos: - name: normal priority:`)
	c.reject("sacctmgr delete account chem_lab", "^Nothing deleted$")
}

func TestRemovalsLiftNoLimits(t *testing.T) {
	c := start(t)
	c.run("sacctmgr add qos short,long MaxWall=60", 0, "Adding")
	c.run("sacctmgr add account lab QOS=short,long", 0, "Adding")
	for _, line := range []string{"delete qos short", "modify account lab set QOS-=short", "modify account lab set QOS-=short,long", "modify account lab set QOS="} {
		c.reject("sacctmgr "+line, "short is the default QOS of account lab")
	}
	c.run("sacctmgr modify account lab set QOS-=short DefaultQOS=long", 0, "lab")
	c.reject("sacctmgr delete qos long", "long is the default QOS of account lab")
	c.run("sacctmgr modify account lab set QOS=short", 0, "lab")

	user := func(name string, uid uint32, d *v1.UserDirectory) *v1.User {
		return &v1.User{Name: name, Uid: uid, Gid: 100, Home: "/home", Herds: []string{"analytics", "lab"}, Directory: d}
	}
	lab := []string{"lab"}
	_, err := v1.NewSiteServiceClient(c.Operator()).Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{
		Accounts: []*v1.JobAccount{{Name: "lab", Names: &v1.AccountNames{Groups: []string{"chem"}}}},
		Users:    []*v1.User{user("ada", 2001, &v1.UserDirectory{Herds: lab}), user("bob", 2002, &v1.UserDirectory{Herds: lab, Lapsed: lab}), user("eve", 2003, nil)},
	}})
	if err != nil {
		t.Fatal(err)
	}
	c.reject("sacctmgr delete user ada", "through a Unix group.*groups chem")
	c.reject("sacctmgr delete user ada account=lab", "through a Unix group")
	c.run("sacctmgr delete user bob account=lab", 0, "^Deleting users... bob$")
	c.run("sacctmgr delete user eve", 0, "can still use it")
	c.run("sacctmgr delete account lab", 0, "keeps its data")
}
