package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/tools/bench/measure"
)

// slurm is a single-node Slurm cluster on loopback. It consists of munged, slurmctld and slurmd, with private files
// and ports.
type slurm struct {
	dir     string
	cpus    int               // CPUs of the node, which is also the number of concurrent jobs
	daemons []*measure.Daemon // in start order
}

// startSlurm starts Slurm with a node that is configured with the given number of CPUs, and waits until the node
// accepts jobs. settings are lines of slurm.conf, which replace those with the same key.
func startSlurm(ctx context.Context, dir string, cpus int, settings ...string) (s *slurm, err error) {
	for _, name := range []string{"munged", "slurmctld", "slurmd", "srun", "sbatch", "squeue", "sinfo"} {
		if _, err := measure.FindTool(name); err != nil {
			return nil, err
		}
	}
	for _, d := range []string{"spool", "state", "log"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			return nil, err
		}
	}
	key := make([]byte, 1024)
	if _, err := rand.Read(key); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "munge.key"), key, 0o400); err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	host, _, _ = strings.Cut(host, ".")
	addrs, err := measure.FreeAddresses(2)
	if err != nil {
		return nil, err
	}
	conf, err := slurmConf(dir, host, addrs, cpus, settings...)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "slurm.conf"), []byte(conf), 0o644); err != nil {
		return nil, err
	}
	s = &slurm{dir: dir, cpus: cpus}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("slurm: %w%s", err, measure.LogTails(s.daemons)), s.stop())
			s = nil
		}
	}()
	inDir := func(name string) string { return filepath.Join(dir, name) }
	if err := s.start("munged", "--foreground", "--force", "--socket="+inDir("munge.socket"), "--key-file="+inDir("munge.key"),
		"--pid-file="+inDir("munge.pid"), "--log-file="+inDir("log/munged"), "--seed-file="+inDir("munge.seed")); err != nil {
		return s, err
	}
	if err := pollUntil(ctx, func() bool { _, err := os.Stat(inDir("munge.socket")); return err == nil }); err != nil {
		return s, fmt.Errorf("munged did not create its socket: %w", err)
	}
	for _, argv := range [][]string{{"slurmctld", "-D", "-i"}, {"slurmd", "-D"}} {
		if err := s.start(argv[0], argv[1:]...); err != nil {
			return s, err
		}
	}
	if err := pollUntil(ctx, func() bool {
		o, err := s.run(ctx, "sinfo", "-h", "-o", "%T")
		return err == nil && strings.TrimSpace(o.Stdout) == "idle"
	}); err != nil {
		return s, fmt.Errorf("node did not become idle: %w", err)
	}
	return s, nil
}

// slurmConf returns a slurm.conf that keeps Slurm's defaults, except for the settings that a node on loopback needs.
func slurmConf(dir, host string, addrs []string, cpus int, settings ...string) (string, error) {
	var ports [2]string
	for i, a := range addrs {
		_, p, err := net.SplitHostPort(a)
		if err != nil {
			return "", err
		}
		ports[i] = p
	}
	lines := []string{
		"ClusterName=bench",
		"SlurmctldHost=" + host + "(127.0.0.1)",
		"SlurmUser=root",
		"AuthType=auth/munge",
		"AuthInfo=socket=" + filepath.Join(dir, "munge.socket"),
		"SlurmctldPort=" + ports[0],
		"SlurmdPort=" + ports[1],
		"StateSaveLocation=" + filepath.Join(dir, "state"),
		"SlurmdSpoolDir=" + filepath.Join(dir, "spool"),
		"SlurmctldPidFile=" + filepath.Join(dir, "slurmctld.pid"),
		"SlurmdPidFile=" + filepath.Join(dir, "slurmd.pid"),
		"ProctrackType=proctrack/linuxproc",
		"TaskPlugin=task/none",
		"MpiDefault=none",
		"SelectType=select/cons_tres",
		"SelectTypeParameters=CR_Core",
		"SlurmdParameters=config_overrides",
		"ReturnToService=2",
		"MaxArraySize=200001",
		"MaxJobCount=500000",
		"NodeName=DEFAULT RealMemory=1",
		"NodeName=" + host + " NodeAddr=127.0.0.1 CPUs=" + strconv.Itoa(cpus) + " State=UNKNOWN",
		"PartitionName=main Nodes=ALL Default=YES MaxTime=INFINITE State=UP",
	}
	for _, setting := range settings {
		key, _, _ := strings.Cut(setting, "=")
		if at := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, key+"=") }); at >= 0 {
			lines[at] = setting
		} else {
			lines = append(lines, setting)
		}
	}
	return strings.Join(lines, "\n") + "\n", nil
}

func (s *slurm) env() []string { return []string{"SLURM_CONF=" + filepath.Join(s.dir, "slurm.conf")} }

func (s *slurm) start(name string, args ...string) error {
	log, err := os.Create(filepath.Join(s.dir, "log", name+".out"))
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return errors.Join(err, log.Close())
	}
	p := &measure.Daemon{Cmd: exec.Command(self, append([]string{ReaperCommand, name}, args...)...), Log: log}
	p.Cmd.Env = append(os.Environ(), s.env()...)
	p.Cmd.Stdout, p.Cmd.Stderr = log, log
	if err := p.Cmd.Start(); err != nil {
		return errors.Join(err, log.Close())
	}
	s.daemons = append(s.daemons, p)
	return nil
}

// run runs a Slurm command against this cluster.
func (s *slurm) run(ctx context.Context, argv ...string) (measure.RunStats, error) {
	return measure.RunCommand(ctx, s.dir, s.env(), argv...)
}

// shell returns a shell of the user whose uid and gid are id.
func (s *slurm) shell(ctx context.Context, id int, dir string) shell {
	return newShell(func(line string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "bash", "-c", line)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}}
		return cmd
	}, append(s.env(), "PATH="+systemPath)...)
}

// stopWithJobs is like stop, but first ends the running jobs, which would outlive the daemons.
func (s *slurm) stopWithJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Minute)
	defer cancel()
	_, _, err := s.shell(ctx, 0, s.dir)(`scontrol update PartitionName=main State=DOWN; scancel -t R
		while [ -n "$(squeue -h -t R,CG -o %i)" ]; do sleep 2; done`)
	return errors.Join(err, s.stop())
}

// runArray submits an array of n no-op jobs and waits until all of them have finished.
func (s *slurm) runArray(ctx context.Context, n int) error {
	if _, err := s.run(ctx, "sbatch", "--array=1-"+strconv.Itoa(n), "-o", "/dev/null", "--wrap", "true"); err != nil {
		return err
	}
	for {
		o, err := s.run(ctx, "squeue", "-h", "-t", "pending,running,completing", "-o", "%i")
		if err != nil {
			return err
		}
		if strings.TrimSpace(o.Stdout) == "" {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// cpu returns the CPU time of the daemons and of the jobs that they started.
func (s *slurm) cpu() (sum measure.CPUTime, err error) {
	for _, p := range s.daemons {
		c, err := measure.TreeCPU("/proc", p.Cmd.Process.Pid)
		if err != nil {
			return sum, err
		}
		sum.Total += c.Total
	}
	return sum, nil
}

// stop stops the daemons in reverse start order.
func (s *slurm) stop() error {
	var stopErr error
	for i := range s.daemons {
		p := s.daemons[len(s.daemons)-1-i]
		err := p.Cmd.Process.Signal(syscall.SIGTERM)
		werr := p.Cmd.Wait()
		if _, ok := errors.AsType[*exec.ExitError](werr); ok {
			werr = nil // any exit status is acceptable after SIGTERM
		}
		stopErr = errors.Join(stopErr, err, werr, p.Log.Close())
	}
	s.daemons = nil
	return stopErr
}

// pollUntil calls done until it returns true, for at most a minute.
func pollUntil(ctx context.Context, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for !done() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}
