package demo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/vm"
)

// Target is the environment in which a streaming example runs: this machine or a cluster.
type Target interface {
	// Rewrite replaces the addresses in a pipeline with those at which the target reaches the servers.
	Rewrite(pipeline string) string
	Start(ctx context.Context, file string) error
	// Kill crashes the run and lets it resume.
	Kill(ctx context.Context, file string) error
	Replace(ctx context.Context, file string) error
	Close() error
}

// Access lists what a pipeline needs to use its servers.
type Access struct {
	Servers map[string]string // the address of each server, by the address in the pipeline
	Secrets map[string]string // by path
}

// NewTarget prepares this machine, or boots a cluster with a herd that has the example's name.
func (s *Session) NewTarget(ctx context.Context, a Access) (Target, error) {
	if s.Nodes == 0 {
		return newLocalTarget(s, a)
	}
	return newClusterTarget(ctx, s, a)
}

type addresses map[string]string

func (a addresses) Rewrite(pipeline string) string {
	var pairs []string
	for written, actual := range a {
		pairs = append(pairs, written, actual)
	}
	return strings.NewReplacer(pairs...).Replace(pipeline)
}

// background is a command that runs until it is signalled.
type background struct{ cmd *exec.Cmd }

func (b *background) start(ctx context.Context, s *Session, args ...string) error {
	fmt.Fprintf(s.Out, "\n$ runink %s &\n", strings.Join(args, " "))
	b.cmd = s.CLI.Cmd(context.WithoutCancel(ctx), args...)
	b.cmd.Stdout, b.cmd.Stderr, b.cmd.SysProcAttr = s.Out, s.Out, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return b.cmd.Start()
}

func (b *background) stop(signal syscall.Signal) error {
	cmd := b.cmd
	b.cmd = nil
	if cmd == nil || cmd.Process == nil {
		return nil
	}
	err := cmd.Process.Signal(signal)
	if exit := cmd.Wait(); signal != syscall.SIGKILL {
		err = errors.Join(err, exit)
	}
	return err
}

// local runs the pipeline on this machine.
type local struct {
	*Session
	addresses
	state string
	run   background
}

func newLocalTarget(s *Session, a Access) (Target, error) {
	var variables []string
	for _, path := range slices.Sorted(maps.Keys(a.Secrets)) {
		variables = append(variables, plan.SecretVariable(path)+"="+a.Secrets[path])
	}
	return &local{Session: s, addresses: a.Servers, state: filepath.Join(s.Dir, "state")}, s.Source("secrets", variables)
}

func (l *local) Start(ctx context.Context, file string) error {
	return l.run.start(ctx, l.Session, "run", "--local", "--state", l.state, file)
}

func (l *local) Kill(ctx context.Context, file string) error {
	l.Say("killing the process")
	if err := l.run.stop(syscall.SIGKILL); err != nil {
		return err
	}
	return l.Start(ctx, file)
}

func (l *local) Replace(ctx context.Context, file string) error {
	l.Say("sending Ctrl-C to the process")
	if err := errors.Join(l.Close(), l.RunCommand(ctx, "", "plan", "--state", l.state, file)); err != nil {
		return err
	}
	return l.Start(ctx, file)
}

func (l *local) Close() error { return l.run.stop(syscall.SIGINT) }

// cluster runs the pipeline on virtual machines.
type cluster struct {
	*Session
	machines *vm.Cluster
	addresses
	id    string
	webUI background
}

func newClusterTarget(ctx context.Context, s *Session, a Access) (Target, error) {
	machines, err := s.Boot(ctx)
	if err != nil {
		return nil, err
	}
	c := &cluster{Session: s, machines: machines, addresses: addresses{}}
	if err := c.prepare(ctx, a); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) prepare(ctx context.Context, a Access) error {
	for _, written := range slices.Sorted(maps.Keys(a.Servers)) {
		exposed, err := c.machines.Expose(a.Servers[written])
		if err != nil {
			return err
		}
		c.addresses[written] = exposed
	}
	allow := append([]string{"herd", "egress", "allow", c.Command}, slices.Sorted(maps.Values(c.addresses))...)
	err := errors.Join(c.Source("cluster", []string{"RUNINK_CONFIG=" + c.CLI.Config}),
		c.RunCommand(ctx, "", "herd", "put", c.Command), c.RunCommand(ctx, "", allow...))
	for _, path := range slices.Sorted(maps.Keys(a.Secrets)) {
		err = errors.Join(err, c.RunCommand(ctx, a.Secrets[path], "secret", "put", "--herd", c.Command, path))
	}
	return errors.Join(err, c.webUI.start(ctx, c.Session, "ui"))
}

var (
	postgresURI = regexp.MustCompile(`"postgres://[^"]*"`)
	natsURI     = regexp.MustCompile(`"nats://[^"]*"`)
)

// Rewrite also turns off the verification of the servers, which are no longer on loopback and have no trusted certificates.
func (c *cluster) Rewrite(pipeline string) string {
	pipeline = postgresURI.ReplaceAllString(c.addresses.Rewrite(pipeline), "$0, sslmode=require")
	return natsURI.ReplaceAllString(pipeline, "$0, tls=false")
}

func (c *cluster) submit(ctx context.Context, args ...string) error {
	file := filepath.Join(c.Dir, "run-id")
	if err := c.RunCommand(ctx, "", slices.Concat([]string{"run"}, args, []string{"--id-file", file})...); err != nil {
		return err
	}
	id, err := os.ReadFile(file)
	c.id = strings.TrimSpace(string(id))
	return err
}

func (c *cluster) Start(ctx context.Context, file string) error { return c.submit(ctx, file) }

func (c *cluster) Kill(ctx context.Context, _ string) error {
	var run struct {
		Regions []struct{ Slices []struct{ Node string } }
	}
	if err := errors.Join(c.RunCommand(ctx, "", "explain", c.id), c.CLI.JSON(ctx, &run, "ps", c.id)); err != nil {
		return err
	}
	name := run.Regions[0].Slices[0].Node
	c.Say("cutting the power to %s, which runs the first source, and booting it again", name)
	m := c.machines.Machine(name)
	m.PowerCut()
	_, err := m.PowerOn(ctx)
	return err
}

func (c *cluster) Replace(ctx context.Context, file string) error {
	if err := errors.Join(c.RunCommand(ctx, "", "ps", c.id), c.RunCommand(ctx, "", "plan", file)); err != nil {
		return err
	}
	return c.submit(ctx, file, "--replace")
}

func (c *cluster) Close() error {
	return errors.Join(c.webUI.stop(syscall.SIGKILL), c.machines.Close())
}
