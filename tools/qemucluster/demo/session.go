package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/vm"
)

// RunExample runs an example and afterwards stops every server that the example started.
func RunExample(ctx context.Context, command string, args []string, example func(context.Context, *Session, servers.Owner) error) error {
	o, err := Parse(command, args, os.Stdout)
	if err != nil {
		return err
	}
	if err := o.Check(); err != nil {
		return err
	}
	log, err := claimDir(o.Dir)
	if err != nil {
		return err
	}
	defer log.Close()
	start := time.Now()
	s := &Session{Options: o, Out: os.Stdout, log: log}
	s.CLI = &operator.CLI{Bin: o.Bin, Config: filepath.Join(o.Dir, "operator", "config.json")}
	s.Say = func(format string, args ...any) {
		fmt.Fprintf(s.Out, "[%5.1f s] %s\n", time.Since(start).Seconds(), fmt.Sprintf(format, args...))
	}
	err = servers.Run(os.Stderr, func(owner servers.Owner) error { return example(ctx, s, owner) })
	if ctx.Err() != nil && err != nil {
		err = ErrInterrupted
	}
	if err == nil || errors.Is(err, ErrInterrupted) {
		return errors.Join(err, Remove(o.Dir))
	}
	return fmt.Errorf("%w\neverything has been stopped; console output and logs are in %s", err, o.Dir)
}

// claimDir creates an empty directory, locks it for this process and returns the log file in it.
func claimDir(dir string) (*os.File, error) {
	const op = "run example"
	if old, err := os.Open(filepath.Join(dir, LogName)); err == nil {
		err = syscall.Flock(int(old.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		old.Close()
		if err != nil {
			return nil, errs.E(errs.Conflict, op, "%s is in use by another process", dir).WithField("-dir").WithHint("stop that process with Ctrl-C, or choose another directory")
		}
	}
	if err := Remove(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, LogName))
	if err != nil {
		return nil, err
	}
	return log, syscall.Flock(int(log.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

// Session runs the example's commands and prints them as if a user had typed them.
type Session struct {
	Options
	Out io.Writer
	log io.Writer
	Say func(format string, args ...any)
	CLI *operator.CLI
}

// Boot starts the cluster.
func (s *Session) Boot(ctx context.Context) (*vm.Cluster, error) {
	c, err := vm.New(ctx, vm.Config{
		Dir: s.Dir, Bin: s.Bin, Image: s.Image, Nodes: s.Nodes, Progress: func(line string) { s.Say("%s", line) },
		Log: slog.New(slog.NewTextHandler(s.log, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if err := c.Up(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, c.Describe(20)), c.Close())
	}
	return c, nil
}

// Source writes environment variables to a shell file and sets them for subsequent commands.
func (s *Session) Source(name string, variables []string) error {
	file := filepath.Join(s.Dir, name+".sh")
	fmt.Fprintf(s.Out, "\n$ source %s\n", relative(file))
	var text strings.Builder
	for _, v := range variables {
		fmt.Fprintf(&text, "export %s\n", v)
		fmt.Fprintf(s.Out, "  %s\n", v)
	}
	s.CLI.Env = append(s.CLI.Env, variables...)
	return os.WriteFile(file, []byte(text.String()), 0o600)
}

// RunCommand prints and runs a runink command, with in as its standard input.
func (s *Session) RunCommand(ctx context.Context, in string, args ...string) error {
	line := relative(s.CLI.Bin)
	for _, arg := range args {
		if strings.Contains(arg, " ") {
			arg = strconv.Quote(arg)
		}
		line += " " + arg
	}
	if in != "" {
		line = "printf %s " + in + " | " + line
	}
	fmt.Fprintf(s.Out, "\n$ %s\n", line)
	return s.CLI.Show(ctx, in, s.Out, args...)
}

// relative returns path relative to the working directory if it is inside that directory, and unchanged otherwise.
func relative(path string) string {
	if dir, err := os.Getwd(); err == nil {
		if short, err := filepath.Rel(dir, path); err == nil && !strings.HasPrefix(short, "..") {
			return short
		}
	}
	return path
}

// WaitForInterrupt blocks until Ctrl-C. With -once, it returns immediately.
func (s *Session) WaitForInterrupt(ctx context.Context) {
	if !s.Once {
		fmt.Fprintln(s.Out, "\nEverything keeps running until Ctrl-C. In the meantime, you can run the commands above in another terminal.")
		<-ctx.Done()
	}
}
