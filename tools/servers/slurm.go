package servers

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// The releases that StartSlurm can run.
const (
	Slurm2205 = "22.05" // installed on the host
	Slurm2411 = "24.11" // unpacked by `make build/slurm`
)

//go:embed slurm.sh
var slurmScript string

// SlurmConfig describes a Slurm cluster with accounting.
type SlurmConfig struct {
	Release string
	Cluster string // default "test"
	Host    string // host name of the controller and of Shell; default "login"
	// Address is the IP address at which clients reach the daemons. It must belong to the caller's network namespace.
	// The default is 127.0.0.1.
	Address string
	Nodes   []SlurmNode
	// Settings holds lines of slurm.conf, including the partitions. A line replaces the default with the same key.
	Settings []string
	Users    []SlurmUser
	QOS      []string // besides "normal"; every user may use them
}

// SlurmNode is a node with one socket. It reports the given resources, whatever the machine has.
type SlurmNode struct {
	Name         string
	CPUs         int
	Memory, Disk int // MiB
	Features     string
	GPUType      string
	GPUs         []string // device files
	BindTasks    bool     // bind tasks to CPUs, which works only if the machine has that many
}

// SlurmUser is a user with a primary group of the same name.
type SlurmUser struct {
	Name     string
	UID, GID int
	Accounts []string // the first is the default
}

// Slurm is a running cluster. It has its own mount, UTS and PID namespaces, and shares the caller's network.
type Slurm struct {
	// Dir holds etc/slurm.conf and the daemons' logs. All users can enter it.
	Dir string
	// Root is the directory that contains Slurm's usr, with the manual pages.
	Root string
	pid  int
}

// StartSlurm starts a cluster that runs until the test ends, and waits until its nodes accept jobs. It needs root.
func StartSlurm(t Owner, c SlurmConfig) *Slurm {
	t.Helper()
	needs(t, "Slurm")
	c.Cluster, c.Host, c.Address = cmp.Or(c.Cluster, "test"), cmp.Or(c.Host, "login"), cmp.Or(c.Address, "127.0.0.1")
	dir, err := os.MkdirTemp("/tmp", "runink-slurm-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	})
	s := &Slurm{Dir: dir, Root: slurmRoot(t, c.Release)}
	if err := c.write(t, dir, StartMySQL(t)); err != nil {
		t.Fatal(err)
	}
	s.start(t, c)
	return s
}

func slurmRoot(t Owner, release string) string {
	t.Helper()
	switch release {
	case Slurm2411:
		return installedPath(t, "build/slurm")
	case Slurm2205:
		if _, err := os.Stat("/usr/sbin/slurmdbd"); err != nil {
			t.Fatalf("%v; run `make setup` to install Slurm", err)
		}
		return "/"
	}
	t.Fatalf("unknown release of Slurm %q", release)
	return ""
}

func (s *Slurm) start(t Owner, c SlurmConfig) {
	t.Helper()
	args := []string{"--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "bash", "-c", slurmScript, "slurm.sh", c.Host, filepath.Join(s.Root, "usr")}
	for _, n := range c.Nodes {
		args = append(args, n.Name+":"+n.configuration())
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(5*time.Minute, cancel).Stop()
	var stderr bytes.Buffer
	daemons := exec.CommandContext(ctx, "unshare", args...)
	daemons.Dir, daemons.Env, daemons.Stderr = s.Dir, []string{"PATH=/usr/sbin:/usr/bin"}, &stderr
	daemons.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := daemons.StdoutPipe()
	if err == nil {
		err = daemons.Start()
	}
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		cancel()
		err := daemons.Wait()
		logs, logErr := exec.Command("sh", "-c", `tail "$0"/log/*`, s.Dir).CombinedOutput()
		t.Fatalf("Slurm failed to start: %v\n%s%s%s", errors.Join(err, logErr), line, &stderr, logs)
	}
	s.pid = daemons.Process.Pid
	t.Cleanup(func() {
		cancel()
		t.Logf("Slurm exited: %v", daemons.Wait())
	})
}

// Shell returns a command that runs a line of bash in dir on the controller's host, as the given user.
func (s *Slurm) Shell(ctx context.Context, uid, gid int, dir, line string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(s.pid), "--mount", "--net", "--uts", fmt.Sprintf("--pid=/proc/%d/ns/pid_for_children", s.pid),
		"setpriv", "--reuid", strconv.Itoa(uid), "--regid", strconv.Itoa(gid), "--clear-groups", "env", "--chdir", dir, "bash", "-c", line)
}
