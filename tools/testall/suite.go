package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// suite describes how `go test` runs the packages of one module.
type suite struct {
	dir      string
	launcher []string // command that runs `go test`, if any
	flags    []string
	env      []string              // extends and overrides sharedBuildEnv
	prefix   string                // see source
	skip     []string              // patterns of tests to skip
	isSystem func(pkg string) bool // see source
}

// command returns a `go test` command with the given arguments.
func (s suite) command(ctx context.Context, args ...string) *exec.Cmd {
	words := slices.Concat(s.launcher, []string{"go", "test", "-vet=off", "-count=1"}, args) // `make check` runs all of vet
	cmd := command(ctx, s.dir, words[0], words[1:]...)
	cmd.Env = append(cmd.Env, s.env...)
	return cmd
}

func (s suite) test(ctx context.Context, t *tally, pkgs ...string) error {
	args := append([]string{"-json"}, s.flags...)
	if len(s.skip) > 0 {
		args = append(args, "-skip="+strings.Join(s.skip, "|"))
	}
	cmd := s.command(ctx, append(args, pkgs...)...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	reported, readErr := t.read(untilDone{ctx, out}, source{prefix: s.prefix, isSystem: s.isSystem, retry: s.retry})
	if err := cmd.Wait(); err != nil && reported == 0 {
		return fmt.Errorf("go test in %s: %w", s.dir, err)
	}
	return readErr
}

// retry reruns the tests of a package that the flags in selection match. Tests that the suite skips stay skipped.
func (s suite) retry(ctx context.Context, t *tally, importPath string, selection ...string) error {
	next := s
	next.flags, next.skip, next.isSystem = slices.Clone(s.flags), slices.Clone(s.skip), nil
	for _, c := range selection {
		if pattern, ok := strings.CutPrefix(c, "-skip="); ok {
			next.skip = append(next.skip, pattern) // merge the patterns, because only the last -skip flag counts
		} else {
			next.flags = append(next.flags, c)
		}
	}
	return next.test(ctx, t, importPath)
}

// sharedBuildEnv returns the environment that lets test builds reuse the build cache of `make build`: no cgo,
// trimmed paths and no debug information. With any other settings, every package and its dependencies would be
// compiled again.
func sharedBuildEnv() []string {
	flags := strings.TrimSpace(os.Getenv("GOFLAGS") + " -trimpath -gcflags=all=-dwarf=false")
	return []string{"CGO_ENABLED=0", "GOFLAGS=" + flags}
}

// command returns a command whose process group is sent SIGTERM when ctx is done.
func command(ctx context.Context, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), sharedBuildEnv()...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	return cmd
}

// untilDone ends its stream when ctx is done. Later events would report the stopped tests as failures.
type untilDone struct {
	ctx context.Context
	io.Reader
}

func (u untilDone) Read(p []byte) (int, error) {
	n, err := u.Reader.Read(p)
	if u.ctx.Err() != nil {
		return 0, io.EOF
	}
	return n, err
}
