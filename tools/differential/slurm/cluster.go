package slurm

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// The first job IDs that the clusters must have. Their width is equal, and no other number in the output is near them.
const (
	SlurmFirstID  = 41_000_000
	RuninkFirstID = 72_000_000
	idRange       = 1_000_000
)

// The users that the clusters must have. Both belong to the accounts lab and other, and may use the QOS normal and urgent.
const (
	Ada  = "ada"
	Bob  = "bob"
	Root = "root"
)

// Partition is the configuration of a partition. Times are in minutes, and 0 means no limit.
type Partition struct {
	Name                 string
	Default              bool
	MaxTime, DefaultTime int
	MemoryPerCPU         int // MiB
	Priority, Tier       int
}

// Configuration is the part of a cluster's configuration that a seed chooses.
type Configuration struct {
	Partitions []Partition // main, which has all nodes, and gpu, which has n2 and n3
	Drained    bool        // n4 is drained, with the reason "repair"
}

// Cluster is Slurm or Runink. It has the nodes n2, n3 and n4 with eight CPUs each. The first two have two GPUs of the
// type h100. All have the feature compute, and n3 also has the feature fast. There are ten licences named matlab.
type Cluster struct {
	// Shell returns a command that runs a line of bash as a user, with the cluster's commands on its PATH.
	Shell     func(ctx context.Context, user, line string) *exec.Cmd
	Configure func(Configuration) error
}

// commandTimeout ends a run if a command hangs.
const commandTimeout = 3 * time.Minute

// shell is a bash process that runs one line at a time. Starting a shell in the cluster's namespaces for every command
// would cost more than the command.
type shell struct {
	cmd  *exec.Cmd
	kill context.CancelFunc
	in   io.WriteCloser
	out  *bufio.Reader
}

type output struct {
	code           int
	stdout, stderr string
}

const shellLoop = `errors=$(mktemp); trap 'rm $errors' EXIT
while IFS= read -rd '' line; do eval "$line" </dev/null 2>$errors; printf '\0%d\0%s\0' $? "$(<$errors)"; done`

func startShell(ctx context.Context, c Cluster, user string) (*shell, error) {
	ctx, kill := context.WithCancel(ctx)
	cmd := c.Shell(ctx, user, shellLoop)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Env = []string{"PATH=/usr/bin:/bin", "LC_ALL=C", "USER=" + user, "LOGNAME=" + user, "HOME=/nonexistent"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		kill()
		return nil, err
	}
	return &shell{cmd, kill, in, bufio.NewReader(out)}, cmd.Start()
}

func (s *shell) run(line string) (o output, err error) {
	defer time.AfterFunc(commandTimeout, s.kill).Stop()
	if _, err := io.WriteString(s.in, line+"\x00"); err != nil {
		return o, fmt.Errorf("%s: %w", line, err)
	}
	var code string
	for _, part := range []*string{&o.stdout, &code, &o.stderr} {
		text, err := s.out.ReadString(0)
		if err != nil {
			return o, fmt.Errorf("%s: the command hangs, or its shell has exited: %w", line, err)
		}
		*part = strings.TrimSuffix(text, "\x00")
	}
	o.code, err = strconv.Atoi(code)
	return o, err
}

func (s *shell) close() error { return errors.Join(s.in.Close(), s.cmd.Wait()) }
