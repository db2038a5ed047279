package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/tools/duckdb"
)

// spent is what a whole process cost, from before its start until its end was seen.
type spent struct {
	wall   time.Duration
	cpu    time.Duration
	memory int64 // bytes resident at most
	out    string
}

// process is a command whose output is kept.
type process struct {
	cmd      *exec.Cmd
	out, msg bytes.Buffer
}

func newProcess(ctx context.Context, dir string, env []string, argv ...string) *process {
	p := &process{cmd: exec.CommandContext(ctx, argv[0], argv[1:]...)}
	p.cmd.Dir, p.cmd.Env = dir, append(os.Environ(), env...)
	p.cmd.Stdout, p.cmd.Stderr = &p.out, &p.msg
	return p
}

// spend runs a command to its end.
func spend(ctx context.Context, dir string, env []string, argv ...string) (spent, error) {
	p, start := newProcess(ctx, dir, env, argv...), time.Now()
	err := p.cmd.Run()
	return p.spent(time.Since(start), err)
}

// spent returns the cost of a process that has ended with err.
func (p *process) spent(wall time.Duration, err error) (spent, error) {
	s := spent{wall: wall, out: p.out.String()}
	if err != nil {
		return s, fmt.Errorf("%s: %w\n%s", strings.Join(p.cmd.Args, " "), err, strings.TrimSpace(p.msg.String()))
	}
	s.cpu = p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime()
	if u, ok := p.cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		s.memory = u.Maxrss << 10
	}
	return s, nil
}

// need finds a program, or says how to get it.
func need(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%w (make bench-setup installs the peers)", err)
	}
	return path, nil
}

// needDuckDB finds the program of Node.js, and checks that DuckDB is installed for it.
func (b *bench) needDuckDB() (string, error) {
	var err error
	if b.modules, err = duckdb.Modules(b.root); err != nil {
		return "", err
	}
	return need("node")
}
