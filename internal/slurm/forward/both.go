package forward

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// staleTimeout is how long a command on both systems retries if Runink has just failed to answer. It covers a leader
// election, and does not delay the answer about Slurm's jobs for long.
const staleTimeout = 10 * time.Second

// result is the outcome of a command on one system.
type result struct {
	stdout, stderr bytes.Buffer
	code           int
}

// isNotFound reports whether the command failed because its system lacks a name. The exit code does not tell.
func (r *result) isNotFound() bool {
	text := strings.ToLower(r.stdout.String() + r.stderr.String())
	phrases := []string{"not found", "invalid job id", "invalid partition name", "reservation is invalid", "does not exist", "no job"}
	return r.code != 0 && slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(text, phrase) })
}

// runBoth runs the command on both systems, prints the combined output, and returns the higher exit code.
func (v *Invocation) runBoth(ctx context.Context, r route) int {
	original := r
	rows := v.takeOverFormat(&r)
	var ours, theirs result
	v.runRunink(ctx, r.runink, &ours)
	if ours.code != 0 && (!r.either || r.isOneChange && !ours.isNotFound()) {
		return v.runSlurmAlone(ctx, original, &ours)
	}
	theirs.code = v.runSlurm(ctx, r.slurm, &theirs.stdout, &theirs.stderr)
	switch {
	case !r.either:
	case ours.code == 0 && theirs.isNotFound():
		theirs = result{}
	case theirs.code == 0 && ours.isNotFound():
		ours = result{}
	}
	v.Stderr.Write(theirs.stderr.Bytes())
	v.Stderr.Write(ours.stderr.Bytes())
	text, err := v.merge(theirs.stdout.String(), ours.stdout.String(), rows)
	if err == nil {
		v.Stdout.WriteString(text)
		err = v.Stdout.Flush()
	}
	if err != nil {
		v.Report(err)
		return 1
	}
	if r.isOneChange && theirs.code != 0 {
		fmt.Fprintf(v.Stderr, "%s: notice: Runink has made its part of the change\n", v.Name)
	}
	return max(ours.code, theirs.code)
}

// runSlurmAlone continues after Runink's part of the command has failed. Slurm may support an option that Runink has
// rejected, such as --iterate, whose output must not wait.
func (v *Invocation) runSlurmAlone(ctx context.Context, r route, ours *result) int {
	if v.addsNoJobs(ctx) {
		ours = &result{}
	}
	v.Stderr.Write(ours.stderr.Bytes())
	if r.isOneChange {
		return ours.code
	}
	code := v.runSlurm(ctx, r.slurm, unbuffered{v.Stdout}, v.Stderr)
	if code == 0 && ours.code != 0 && slices.Equal(r.runink, r.slurm) { // Otherwise the error names its jobs or nodes.
		v.Notice("the result covers only Slurm's partitions")
	}
	return max(code, ours.code)
}

// addsNoJobs reports whether the command selects jobs, and Runink is known to have none for the caller. Slurm's answer
// is then complete.
func (v *Invocation) addsNoJobs(ctx context.Context) bool {
	if v.settings.Stale || !slices.Contains([]string{"squeue", "sacct", "sprio", "scancel"}, v.Name) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, staleTimeout)
	defer cancel()
	hasJobs, err := v.Queries.HasJobs(ctx)
	return err == nil && !hasJobs
}

func (v *Invocation) limitRetries(ctx context.Context) (context.Context, context.CancelFunc) {
	if v.settings.Stale {
		return context.WithTimeout(ctx, staleTimeout)
	}
	return context.WithCancel(ctx)
}

func (v *Invocation) runRunink(ctx context.Context, args []string, out *result) {
	ctx, cancel := v.limitRetries(ctx)
	defer cancel()
	stdout, stderr := v.Stdout, v.Stderr
	defer func() { v.Stdout, v.Stderr = stdout, stderr }()
	v.Stdout, v.Stderr = bufio.NewWriter(&out.stdout), &out.stderr
	out.code = v.Process.Main(ctx, v.Command, args)
}

func (v *Invocation) runSlurm(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	cmd, err := v.slurmCommand(ctx, v.Name, args...)
	if err == nil {
		cmd.Stdout, cmd.Stderr = stdout, stderr
		err = cmd.Run()
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode()
	}
	if err != nil {
		v.Report(err)
		return 1
	}
	return 0
}

// unbuffered flushes after each write.
type unbuffered struct{ w *bufio.Writer }

func (u unbuffered) Write(p []byte) (int, error) {
	n, err := u.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, u.w.Flush()
}
