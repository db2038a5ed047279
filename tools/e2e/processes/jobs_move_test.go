//go:build cluster

package processes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// movingSite is a real Slurm with the partitions cpu (c1) and gpu (n3 and n4), beside a Runink cluster. Both share the
// login node n2.
type movingSite struct {
	t     *testing.T
	c     *namespaces.Cluster
	slurm *servers.Slurm
	root  string // has the shared directory home, and Runink's commands in bin
	login *namespaces.Node
	nodes map[string]*namespaces.Node
	guide []string // the command blocks of the page, in order
}

func newMovingSite(t *testing.T) *movingSite {
	program, err := Build(t.Context(), "", false)
	s := &movingSite{t: t, nodes: map[string]*namespaces.Node{}}
	s.must(err)
	s.root, err = os.MkdirTemp("/tmp", "runink-move-") // unlike t.TempDir, this directory is accessible to other users
	s.must(err)
	t.Cleanup(func() { s.must(os.RemoveAll(s.root)) })
	const populate = `cd "$1"; install -d -o 2001 -g 2000 home; mkdir bin; cp "$2-job" "$2-sbatch" bin; "$3" slurm ../bin; chmod -R a+rX .`
	links, err := filepath.Abs("../../packages/slurm-links.sh")
	s.must(err)
	if out, err := exec.Command("sh", "-ec", populate, "sh", s.root, string(program), links).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s.c = testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: program, Nodes: 1})
	for range 3 {
		n, err := s.c.Machine(t.Context(), namespaces.Config{Program: program, Jobs: true})
		s.must(err)
		n.Config = s.c.Nodes[0].Config
		n.Config.Node, n.Config.Role, n.Config.Operator = n.Name, nodecfg.RoleWorker, ""
		s.nodes[n.Name] = n
	}
	s.login = s.nodes["n2"]
	s.login.SubmitOnly = true
	s.slurm = servers.StartSlurm(t, servers.SlurmConfig{
		Release: servers.Slurm2411, Cluster: s.login.Config.Cluster, Address: namespaces.Operator,
		Nodes:    []servers.SlurmNode{{Name: "c1", CPUs: 4, Memory: 1024}, {Name: "n3", CPUs: 2, Memory: 1024}, {Name: "n4", CPUs: 2, Memory: 1024}},
		Settings: []string{"ReturnToService=2", "MessageTimeout=60", "PartitionName=cpu Nodes=c1 Default=YES", "PartitionName=gpu Nodes=n[3-4] DefMemPerCPU=64"},
		Users:    []servers.SlurmUser{{Name: "ada", UID: jobUID, GID: jobGID, Accounts: []string{"chem_lab"}}},
	})
	s.asRoot(fmt.Sprintf(`mount -t tmpfs -o mode=755 tmpfs /etc/profile.d; mount --bind %[1]s/etc /etc/slurm
		for file in passwd group; do mount --bind %[1]s/$file /etc/$file; done; mount --rbind %[2]s/usr /usr`, s.slurm.Dir, s.slurm.Root))
	s.readGuide()
	return s
}

func (s *movingSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *movingSite) readGuide() {
	page, err := os.ReadFile("../../../docs/jobs/move.md")
	s.must(err)
	names := strings.NewReplacer("/usr/lib/runink/slurm", s.root+"/slurm", "/home", s.root+"/home", "label login", "label n2",
		"dump lab", "dump "+s.login.Config.Cluster, "g[1-2]", "n[3-4]", "sleep 10", "sleep 0.2")
	for _, block := range regexp.MustCompile(`(?m)(^ {7}\S.*\n)+`).FindAllString(string(page), -1) {
		s.guide = append(s.guide, names.Replace(block))
	}
}

// next removes the next block from the guide, and returns it. The block must contain the given text.
func (s *movingSite) next(text string) string {
	s.t.Helper()
	if len(s.guide) == 0 || !strings.Contains(s.guide[0], text) {
		s.t.Fatalf("the guide continues with %q, want a block with %q", s.guide, text)
	}
	block := s.guide[0]
	s.guide = s.guide[1:]
	return block
}

func (s *movingSite) run(uid, gid int, dir, lines string, env ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	cmd := s.login.Shell(ctx, uid, gid, dir, lines)
	cmd.Env, cmd.WaitDelay = append(env, "LC_ALL=C", "HOME="+dir), time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", lines, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s *movingSite) asRoot(lines string) {
	s.t.Helper()
	s.run(0, 0, s.root, "set -e\n"+lines, "PATH="+filepath.Dir(s.c.CLI.Bin)+":/usr/sbin:/usr/bin", "RUNINK_CONFIG="+s.c.CLI.Config)
}

// asAda runs commands in a new login of the user. In them, "await CONDITION" polls until the condition succeeds.
func (s *movingSite) asAda(lines string) string {
	s.t.Helper()
	const prologue = `await() { until eval "$1" >/dev/null 2>&1; do sleep 0.1; done; }; for file in /etc/profile.d/*.sh; do [ ! -e $file ] || . $file; done; `
	return s.run(jobUID, jobGID, s.root+"/home", prologue+lines, "PATH=/usr/bin", "USER=ada")
}

// expect is like asAda. The entire output must match the pattern, in which SLURM and RUNINK stand for a job ID.
func (s *movingSite) expect(lines, want string) {
	s.t.Helper()
	want = strings.NewReplacer("SLURM", `\d{1,3}`, "RUNINK", `7000\d{4}`).Replace(want)
	if got := s.asAda(lines); !regexp.MustCompile("^" + want + "$").MatchString(got) {
		s.t.Errorf("%s\ngot:\n%s\nwant:\n%s", lines, got, want)
	}
}

// onSlurmHost runs a command beside Slurm's daemons, as root.
func (s *movingSite) onSlurmHost(line string) {
	s.t.Helper()
	s.must(s.slurm.Shell(s.t.Context(), 0, 0, s.slurm.Dir, line).Run())
}

func (s *movingSite) moveNode(drain, name string) {
	s.t.Helper()
	s.asRoot(strings.ReplaceAll(drain, "g1", name))
	s.onSlurmHost("kill $(cat slurmd-" + name + ".pid)")
	s.must(s.c.Join(s.t.Context(), s.nodes[name]))
}

// TestMoveOnePartition follows docs/jobs/move.md, there and back, while a job runs in the partition that stays.
//
//test:covers internal/slurm controlplane/services/jobs controlplane/services/site cmd/runink/import_slurm.go agent docs/jobs/move.md
func TestMoveOnePartition(t *testing.T) {
	s := newMovingSite(t)
	const gate = `echo '#!/bin/sh
		echo $SLURM_JOB_ID >>started-$1; until [ -e finish-$1 ]; do sleep 0.2; done' >gate; `
	s.expect(gate+`sbatch -J stays gate stays; sbatch -p gpu -w n4 -J early gate early; await 'ls started-stays started-early'`, `(Submitted batch job SLURM\n?){2}`)
	const looks = `squeue -o '%i %P %j %T %N'; sinfo -p cpu; sacct -X -s R -j $(cat started-stays)`
	before := s.asAda(looks)

	s.next("runink join --submit-only")
	s.must(s.c.Join(t.Context(), s.login))
	for _, text := range []string{"--forward-to", "import-slurm", "profile.d"} {
		s.asRoot(s.next(text))
	}
	s.expect(`type -p sbatch; `+looks, s.root+"/slurm/sbatch\n"+regexp.QuoteMeta(before))
	s.expect(`for options in 'sacct -X -g ada -no jobname' 'squeue --sibling -ho %j' 'sinfo --future -ho %D'; do $options || echo failed; done | tr -d ' ' | sort -u`, `3\nearly\nstays`)
	s.expect(`srun -Q -p gpu -w n3 sh -c 'echo $SLURM_JOB_ID $SLURMD_NODENAME'`, `SLURM n3`)

	drain := s.next("State=DRAIN Reason")
	s.next("systemctl disable --now slurmd")
	s.moveNode(drain, "n3")
	s.asRoot(s.next("--forward=false"))
	s.expect(`await 'RUNINK_FORWARD=no sinfo -ht idle -o %N | grep n3'; sbatch -p gpu -J moved gate moved; await 'ls started-moved'; squeue -o '%i %P %j %a %N' -S i`,
		`Submitted batch job RUNINK\nJOBID PARTITION NAME ACCOUNT NODELIST\nSLURM cpu stays chem_lab c1\nSLURM gpu early chem_lab n4\nRUNINK gpu moved chem_lab n3`)
	s.checkRandomNodeListings()
	s.asAda("touch finish-early")
	s.moveNode(drain, "n4")
	s.asRoot(s.next("Hidden=YES"))
	// The move of the next partition imports a slurm.conf in which this one is closed.
	s.asRoot(`sed 's/^PartitionName=gpu.*/& Hidden=YES State=DRAIN/' /etc/slurm/slurm.conf >later.conf; runink import-slurm --conf later.conf`)
	s.expect(`await 'sinfo -ht idle -o %N | grep n4'; sinfo -o '%P %D %N'`, `PARTITION NODES NODELIST\ncpu\* 1 c1\ngpu 2 n\[3-4\]`)

	s.checkAdministration()
	s.checkBothSystems()
	s.checkRandomNodeListings()
	s.checkRandomCommands()
	s.checkOutages()

	s.expect(`sbatch -p gpu -d afterok:$(cat started-moved) --wrap 'touch queued-before'; touch finish-moved`, `Submitted batch job RUNINK`)
	s.asRoot(s.next("Hidden=NO"))
	s.expect(`sbatch -p gpu --wrap 'touch submitted-after'; ls queued-before`, `Submitted batch job SLURM\nqueued-before`)
	s.expect(`sinfo -hp gpu -o '%a %N'`, `drain n\[3-4\]`)
	s.next("runink leave")
	for _, name := range []string{"n3", "n4"} {
		s.must(s.nodes[name].Shutdown())
		s.onSlurmHost("unshare --uts sh -c 'hostname $0 && slurmd -N $0 -f /etc/slurm/unbound.conf' " + name)
	}
	s.asRoot(s.next("State=RESUME"))
	s.expect(`await 'ls submitted-after'; sinfo -ho '%P %N'; touch finish-stays
		list() { sacct -nXP -o jobid,jobname,state -j $(cat started-{stays,early,moved} | paste -sd,); }
		await 'list | grep -c COMPLETED | grep 3'; list; wc -l <started-stays`,
		`cpu\* c1\ngpu n\[3-4\]\nSLURM\|stays\|COMPLETED\nSLURM\|early\|COMPLETED\nRUNINK\|moved\|COMPLETED\n1`)
	if len(s.guide) > 0 {
		t.Errorf("the test did not run these commands of the guide: %q", s.guide)
	}
}

// checkAdministration checks the operator's changes that concern both systems.
func (s *movingSite) checkAdministration() {
	scontrol := s.root + "/slurm/scontrol "
	for _, name := range []string{"gpu", "cpu"} {
		s.asRoot(scontrol + "update PartitionName=" + name + " Default=YES")
		s.expect(`sinfo -ho %P | grep -F '*'; id=$(sbatch --parsable -H --wrap true); squeue -ho %P -j $id; scancel $id`, name+`\*\n`+name)
	}
	s.asRoot(scontrol + "update NodeName=ALL State=DRAIN Reason=all; " + scontrol + "update NodeName=ALL State=RESUME")
	s.expect(`await '[ -z "$(sinfo -ht drain -o %N)" ]'; /usr/bin/sinfo -aNh -t drain -o '%N %E'; sinfo -M all -Nh -o %N`, `n3 moving\nn4 moving\nc1\nn3\nn4`)
	s.asRoot(`runink slurm --forward-to '' 2>&1 | grep 'Slurm still runs the jobs of partition cpu'
		runink import-slurm --conf later.conf --write imported.yaml
		test -z "$(runink cluster diff imported.yaml --prune | grep 'delete site.partitions')"`)
}

// checkBothSystems needs the running jobs "stays" in Slurm and "moved" in Runink.
func (s *movingSite) checkBothSystems() {
	const ids = `s=$(cat started-stays) r=$(cat started-moved); `
	for _, c := range [][2]string{
		{`squeue --json | jq -r '.jobs[] | select(.job_state[0] == "RUNNING") | .name'`, `stays\nmoved`},
		{`sacct -X -o jobname,state -j $r,$s | tr -s ' -'`, `JobName State \n- - \n stays RUNNING \n moved RUNNING`},
		{`squeue -h -o %j -j $r,999; squeue -h -o %j -j $s,70009999`, `moved\nstays`},
		{`squeue -lh -S j -n stays,moved | grep -c RUNNING; squeue -ho %j -w c1; squeue -ho %j -w n3`, `2\nstays\nmoved`},
		{`sbatch -QW -p gpu -o out --wrap 'scontrol show config | grep -c ClusterName; sshare -a >/dev/null'; cat out`, `1`},
		{`squeue -M ` + s.login.Config.Cluster + ` -h -o %j`, `(CLUSTER: \S+\n)?stays\nmoved`},
		{`for id in $s $r $s,$r; do squeue -M ` + s.login.Config.Cluster + ` -o %j -j $id; done`, `(CLUSTER: \S+\nNAME\n(stays|moved)\n){3}moved`},
		{`for id in $s $r; do scontrol -o show job $id | cut -d' ' -f2; done; scontrol -o show partition | cut -d' ' -f1`, `JobName=stays\nJobName=moved\nPartitionName=cpu\nPartitionName=gpu`},
		{`scontrol -o show node c1,n[3-4] | cut -d' ' -f1`, `NodeName=c1\nNodeName=n3\nNodeName=n4`},
		{`scontrol -ao show node | cut -d' ' -f1; scontrol -a --json show partition | jq -r .partitions[].name`, `NodeName=c1\nNodeName=n3\nNodeName=n4\ncpu\ngpu`},
		{`sinfo -hp gpu -o '%a %D %f'; sinfo -ahR; sprio | wc -l; scontrol ping | grep -c UP`, `up 2 \(null\)\n1\n2`},
		{`sacct -X -g ada -no jobname 2>&1 | grep -c 'not support --group'; sacctmgr -i add account x 2>&1 | grep -c 'only Slurm'`, `1\n1`},
		{`scontrol create reservation ReservationName=r StartTime=now Duration=5 Nodes=c1,n3 Users=ada 2>&1 | grep -v ^scontrol:; true`, ``},
		{`for p in cpu gpu; do salloc -Q -p $p srun sh -c 'echo $SLURM_JOB_ID' </dev/null; done`, `SLURM\nRUNINK`},
		{`for p in cpu gpu; do sbatch -QW -p $p -o out --wrap 'srun sh -c "echo \$SLURM_JOB_ID"; squeue -ho %P -j $SLURM_JOB_ID'; cat out; done`, `SLURM\ncpu\nRUNINK\ngpu`},
		{`sbatch -QW -p gpu -o out --wrap 'squeue -ho %j -n stays,moved; sbatch -p cpu --wrap true; true'; cat out`, `moved\nsbatch: error: this request is for Slurm.*\n.*`},
		{`a=$(sbatch --parsable -H -p cpu --wrap true) b=$(sbatch --parsable -H -p gpu --wrap true); scontrol update JobId=$a,$b Name=pair; squeue -hn pair -o %P
			scancel $a $b; await '[ -z "$(squeue -hn pair)" ]'`, `cpu\ngpu`},
		{`for p in cpu gpu; do sbatch -QH -J doomed -p $p --wrap true; done; scancel -n doomed; await '[ -z "$(squeue -hn doomed)" ]'`, ``},
		{
			`sbatch -p gpu -d afterok:$s --wrap true; sbatch -d afterany:$r+5 --wrap true; sbatch -J moved -d singleton --wrap true; echo $?`,
			`(sbatch: error: Job dependency problem: .* cannot cross the two systems\n.*\n){3}1`,
		},
		{`scontrol update JobId=$s Partition=gpu; echo $?`, `scontrol: error: .*cannot move to partition gpu.*\n.*\n1`},
		{`sbatch -p gpu,cpu --wrap true; sbatch -p cpu,gpu --wrap true`, `.*waits only in gpu\nSubmitted batch job RUNINK\n.*waits only in cpu\nSubmitted batch job SLURM`},
		{`sbatch --test-only --bbf /dev/null --wrap true 2>&1 | grep -c Runink; sbatch -p nowhere --wrap true 2>&1 | grep -c 'invalid partition specified'`, `0\n1`},
	} {
		s.expect(ids+c[0], c[1])
	}
}

// checkOutages checks that Slurm's partition stays usable without Runink, and that no incomplete listing succeeds.
func (s *movingSite) checkOutages() {
	for _, down := range []struct {
		node      *namespaces.Node
		component string
		named     string // in the error
	}{{s.c.Nodes[0], namespaces.Server, "control plane"}, {s.login, namespaces.Agent, "agent on this host"}} {
		s.must(down.node.Signal(down.component, syscall.SIGKILL))
		if down.component == namespaces.Server { // The login node also reboots.
			s.must(s.login.PowerOff())
			s.asRoot("rm -r /run/runink-jobs")
			s.must(s.login.Boot(s.t.Context()))
			s.asAda(`await 'ls /run/runink-jobs/socket.settings'`)
		}
		s.expect(`sbatch --wrap true; squeue -ho %j -j $(cat started-stays); squeue -ho %j -n stays,moved 2>/dev/null; echo $?`, `Submitted batch job SLURM\nstays\nstays\n1`)
		s.expect(`sinfo 2>&1 >/dev/null | grep -c -e "error: .*`+down.named+`" -e 'hint: try again later'`, `2`)
		s.must(down.node.Start(down.component))
		s.expect(`await 'RUNINK_FORWARD=no squeue'; squeue -ho %j -n stays,moved`, `stays\nmoved`)
	}
}
