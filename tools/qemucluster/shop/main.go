// Shop is `make example-shop`, and the program bin/example-shop.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/exampleshop"
	"github.com/runink/runink/tools/harness"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/qemucluster/demo"
	"github.com/runink/runink/tools/servers"
)

func main() { demo.Main(run) }

// run runs examples/shop on this machine and on a cluster, both with servers that it starts, and ends all of them.
func run(ctx context.Context, args []string) error {
	o, err := demo.Parse(demo.Shop, args, os.Stdout)
	if err != nil {
		return err
	}
	if err := o.Check(); err != nil {
		return err
	}
	log, err := takeFolder(o.Dir)
	if err != nil {
		return err
	}
	defer log.Close()
	start := time.Now()
	s := &session{o: o, out: os.Stdout, log: log}
	s.say = func(format string, args ...any) {
		fmt.Fprintf(s.out, "[%5.1f s] %s\n", time.Since(start).Seconds(), fmt.Sprintf(format, args...))
	}
	err = servers.Run(os.Stderr, func(owner servers.Owner) error { return s.run(ctx, owner) })
	if ctx.Err() != nil && err != nil {
		err = demo.ErrInterrupted
	}
	if err == nil || errors.Is(err, demo.ErrInterrupted) {
		return errors.Join(err, demo.Remove(o.Dir))
	}
	return fmt.Errorf("%w\nall has ended; consoles and logs are in %s", err, o.Dir)
}

// takeFolder makes an empty folder for this process alone, and returns the log in it.
func takeFolder(dir string) (*os.File, error) {
	const op = "shop"
	if old, err := os.Open(filepath.Join(dir, demo.LogName)); err == nil {
		err = syscall.Flock(int(old.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		old.Close()
		if err != nil {
			return nil, errs.E(errs.Conflict, op, "another process uses %s", dir).WithField("-dir").WithHint("end it with Ctrl-C, or choose another folder")
		}
	}
	if err := demo.Remove(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, demo.LogName))
	if err != nil {
		return nil, err
	}
	return log, syscall.Flock(int(log.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

// session is somebody who types the commands of the example.
type session struct {
	o   demo.Options
	out io.Writer
	log io.Writer
	say func(format string, args ...any)
	cli *operator.CLI
}

func (s *session) run(ctx context.Context, owner servers.Owner) error {
	world, err := exampleshop.Start(ctx, owner, qemu.HostName)
	if err != nil {
		return err
	}
	s.say("S3, PostgreSQL and Kafka run on this machine, and have the data of a shop")
	s.cli = &operator.CLI{Bin: s.o.Bin, Config: filepath.Join(s.o.Dir, "operator", "config.json")}
	here, err := s.here(ctx, world)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(here, exampleshop.Expected()) {
		return errors.New("the pipeline has made other rows than its data has")
	}
	if s.o.Nodes > 0 {
		c, err := s.boot(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		there, err := s.there(ctx, world, c)
		if err != nil {
			return fmt.Errorf("%w\n%s", err, c.Describe(20))
		}
		if !reflect.DeepEqual(here, there) {
			return errors.New("the cluster has made other rows than this machine")
		}
		s.say("the cluster has made the same rows as this machine: %d messages and %d rows of the report", len(there.Large), len(there.Report))
	}
	if s.o.Once {
		return nil
	}
	fmt.Fprintln(s.out, "\nAll of it stays up until Ctrl-C. Until then you can type the commands above in another terminal.")
	<-ctx.Done()
	return nil
}

// here runs the pipeline on this machine.
func (s *session) here(ctx context.Context, world *exampleshop.Shop) (r exampleshop.Result, err error) {
	fmt.Fprintln(s.out, "\nThe pipeline runs on this machine. These variables say where its servers are:")
	if err := s.source("here", world.Here()); err != nil {
		return r, err
	}
	if err := s.types(ctx, "", "run", "--local", s.o.Example); err != nil {
		return r, err
	}
	if err := s.show(ctx); err != nil {
		return r, err
	}
	return world.Result(ctx)
}

// boot brings the cluster up.
func (s *session) boot(ctx context.Context) (*harness.Cluster, error) {
	c, err := harness.New(ctx, harness.Config{
		Dir: s.o.Dir, Bin: s.o.Bin, Image: s.o.Image, Nodes: s.o.Nodes, Progress: func(line string) { s.say("%s", line) },
		Log: slog.New(slog.NewTextHandler(s.log, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	if err := c.Up(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, c.Describe(20)), c.Close())
	}
	return c, nil
}

// there runs the pipeline on the cluster.
func (s *session) there(ctx context.Context, world *exampleshop.Shop, c *harness.Cluster) (r exampleshop.Result, err error) {
	hosts, variables, err := world.Offer(c.Offer)
	if err != nil {
		return r, err
	}
	fmt.Fprintln(s.out, "\nThe same pipeline runs on the cluster. Its herd needs the right to connect to the servers, and their credentials:")
	if err := s.source("cluster", []string{"RUNINK_CONFIG=" + s.cli.Config}); err != nil {
		return r, err
	}
	for _, c := range world.Prepare(hosts) {
		if err := s.types(ctx, c.Input, c.Args...); err != nil {
			return r, err
		}
	}
	fmt.Fprintf(s.out, "\nThe machines know this one as %q:\n", qemu.HostName)
	if err := s.source("there", variables); err != nil {
		return r, err
	}
	id := filepath.Join(s.o.Dir, "run-id")
	if err := s.types(ctx, "", "run", s.o.Example, "--wait", "--id-file", id); err != nil {
		return r, err
	}
	b, err := os.ReadFile(id)
	if err != nil {
		return r, err
	}
	for _, command := range []string{"ps", "netpol explain", "lineage"} {
		if err := s.types(ctx, "", append(strings.Fields(command), strings.TrimSpace(string(b)))...); err != nil {
			return r, err
		}
	}
	fmt.Fprintln(s.out, "\nWhat it has made, seen from this machine:")
	if err := s.source("here", world.Here()); err != nil {
		return r, err
	}
	if err := s.show(ctx); err != nil {
		return r, err
	}
	return world.Result(ctx)
}

// show shows the first rows at both ends.
func (s *session) show(ctx context.Context) error {
	for _, uri := range []string{"s3://shop/reports/sales.parquet", "kafka:///large-orders"} {
		if err := s.types(ctx, "", "show", "-n", "5", uri); err != nil {
			return err
		}
	}
	return nil
}

// source writes variables into a file, and sets them for the commands that follow.
func (s *session) source(name string, variables []string) error {
	file := filepath.Join(s.o.Dir, name+".sh")
	fmt.Fprintf(s.out, "\n$ source %s\n", relative(file))
	var text strings.Builder
	for _, v := range variables {
		fmt.Fprintf(&text, "export %s\n", v)
		fmt.Fprintf(s.out, "  %s\n", v)
	}
	s.cli.Env = append(s.cli.Env, variables...)
	return os.WriteFile(file, []byte(text.String()), 0o600)
}

// types types a runink command, with in as its standard input.
func (s *session) types(ctx context.Context, in string, args ...string) error {
	line := relative(s.cli.Bin) + " " + strings.Join(args, " ")
	if in != "" {
		line = "printf %s " + in + " | " + line
	}
	fmt.Fprintf(s.out, "\n$ %s\n", line)
	return s.cli.Show(ctx, in, s.out, args...)
}

// relative is a path as somebody in this folder would type it.
func relative(path string) string {
	if dir, err := os.Getwd(); err == nil {
		if short, err := filepath.Rel(dir, path); err == nil && !strings.HasPrefix(short, "..") {
			return short
		}
	}
	return path
}
