//go:build cluster

package repair

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/image"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/smallsystem"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

var root = filepath.Join("..", "..", "..")

// shared is a cluster with the control nodes n1 to n3, and the worker n4.
var shared = topology.Shared{
	Name:          "repair",
	Config:        vm.Config{Bin: filepath.Join(root, "bin", "runink"), Image: filepath.Join(root, "build", "image"), Nodes: 4},
	RequiredFiles: []string{filepath.Join(root, "build", "image", image.VmlinuzFile)},
}

func TestMain(m *testing.M) { shared.Main(m) }

// site is a cluster and its operator.
type site struct {
	*vm.Cluster
	t    *testing.T
	desk string // the operator's working directory
}

func (s site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%v\n%s", err, s.Describe(30))
	}
}

func (s site) try(line string, more ...string) (string, error) {
	cmd := s.CLI.Cmd(s.t.Context(), append(strings.Fields(line), more...)...)
	var err error
	cmd.Path, err = filepath.Abs(cmd.Path)
	s.must(err)
	cmd.Dir = s.desk
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("runink %s: %w\n%s", line, err, out)
	}
	return string(out), err
}

func (s site) run(line string, more ...string) {
	s.t.Helper()
	out, err := s.try(line, more...)
	s.must(err)
	s.t.Logf("runink %s\n%s", line, out)
}

// await repeats a command, which may fail, until its output matches.
func (s site) await(line, pattern string) {
	s.t.Helper()
	wait.For(topology.Context(s.t, s.Cluster, 2*time.Minute), s.t, pattern, func() error {
		if out, err := s.try(line); !regexp.MustCompile(pattern).MatchString(out) {
			return errors.Join(err, fmt.Errorf("runink %s printed\n%s", line, out))
		}
		return nil
	})
}

// follow runs the commands in a section of the runbook.
func (s site) follow(heading string) {
	lines, err := operator.RunbookCommands(filepath.Join(root, "docs", "operate", "repair.md"), heading)
	s.must(err)
	for _, line := range lines {
		s.run(line)
	}
}

// setUpJobs lets the operator run jobs on n4, and returns their home directory on this host.
func (s site) setUpJobs() string {
	ctx, nfs, system := s.t.Context(), servers.StartNFS(s.t), filepath.Join(s.desk, "system")
	address, err := s.Expose(nfs.Address)
	s.must(err)
	_, port, err := net.SplitHostPort(address)
	s.must(err)
	s.must(smallsystem.Make(ctx, system))
	s.must(exec.CommandContext(ctx, "install", "-d", "-o", "2001", nfs.Dir+"/ada").Run())
	filer := s.Addr("n1").As4()
	filer[3] = 1
	s.run("system put debian --from " + system)
	s.run("herd put lab")
	s.run("partition put batch --nodes-with node=n4 --system debian --default --cpu-share 0.2 --memory-per-cpu 64Mi")
	s.run("mount put home --at /home --nfs " + net.IP(filer[:]).String() + ":/data --nfs-options noac,port=" + port)
	s.run("user put ada --uid 2001 --gid 2000 --herds lab --logins operator:operator")
	return nfs.Dir + "/ada"
}

// Two of three control nodes are destroyed under a running job, and there is no backup.
//
//test:covers controlplane/apiserver controlplane/barn controlplane/identity controlplane/replica controlplane/services/cluster
//test:covers cmd/runink/admin docs/operate/repair.md
func TestLostQuorumRunbook(t *testing.T) {
	s := site{shared.Cluster(t), t, t.TempDir()}
	ctx, home := topology.Context(t, s.Cluster, 10*time.Minute), s.setUpJobs()
	const job = "run --herd lab --chdir /home/ada "
	s.run(job+"-- bash -c", "echo $SLURM_JOB_ID >>starts; until [ -e go ]; do sleep 1; done")
	wait.For(ctx, t, "the job to start", func() error {
		_, err := os.Stat(home + "/starts")
		return err
	})

	s.must(s.PowerCut("n1"))
	s.await("doctor", "unavailable: n1")
	s.must(s.PowerCut("n2"))
	s.await("doctor", "runink cluster recover n3")
	s.await("cluster recover n3", `(?s)given up +n1, n2.*nothing was changed`)
	s.follow("Lost quorum")

	s.run("cluster snapshot inspect survivor.barn")
	s.run(job+"--wait -- bash -c", "echo $SLURM_JOB_ID >>starts; touch go; until sacct -nXPD -o state -j 1 | grep -x COMPLETED; do sleep 1; done")
	if starts, err := os.ReadFile(home + "/starts"); err != nil || string(starts) != "1\n1000002\n" {
		t.Errorf("these jobs have started: %q, %v", starts, err)
	}
	s.await("audit", "identity.recover")

	mark, err := s.Machine("n1").PowerOn(ctx)
	s.must(err)
	_, err = s.AwaitLine(ctx, "n1", mark, "the cluster was recovered without this control node")
	s.must(err)
}
