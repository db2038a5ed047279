package forward

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// findSlurm returns the path of one of Slurm's commands in a directory.
func findSlurm(dir, name string) (string, error) {
	const hint = "ask an operator to install Slurm's commands on this host, or to correct `runink slurm --forward-to`"
	path := filepath.Join(dir, name)
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", errs.E(errs.NotFound, "forward to Slurm", "%w", err).WithHint(hint)
	}
	if strings.HasPrefix(filepath.Base(target), "runink") {
		return "", errs.E(errs.Invalid, "forward to Slurm", "%s is Runink's own command", path).WithHint(hint)
	}
	return path, nil
}

// slurmOnPath returns the first directory of PATH that has Slurm's version of the command, or "".
func (v *Invocation) slurmOnPath() string {
	for _, dir := range filepath.SplitList(v.Getenv("PATH")) {
		if _, err := findSlurm(dir, v.Name); err == nil && filepath.IsAbs(dir) {
			return dir
		}
	}
	return ""
}

// execSlurm replaces this process with Slurm's command, so that signals and terminals work as without Runink.
func (v *Invocation) execSlurm(args []string) error {
	path, err := findSlurm(v.settings.ForwardTo, v.Name)
	if err != nil {
		return err
	}
	if len(v.usedStdin) > 0 {
		fd, err := memoryFile(v.usedStdin)
		if err != nil {
			return errs.Wrap("pass the script to Slurm", err)
		}
		if err := unix.Dup3(fd, unix.Stdin, 0); err != nil {
			return errs.Wrap("pass the script to Slurm", err)
		}
	}
	return errs.Wrap("run "+path, unix.Exec(path, append([]string{v.Name}, args...), v.Env))
}

// slurmCommand prepares one of Slurm's commands as a child process.
func (v *Invocation) slurmCommand(ctx context.Context, name string, args ...string) (*exec.Cmd, error) {
	path, err := findSlurm(v.settings.ForwardTo, name)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Args[0] = name
	cmd.Env, cmd.Stdin, cmd.Stderr = v.Env, v.Stdin, v.Stderr
	return cmd, nil
}

// askSlurm returns the output of a query about the local cluster. It discards the error output, which the user's own
// command repeats.
func (v *Invocation) askSlurm(ctx context.Context, name string, args ...string) (string, error) {
	cmd, err := v.slurmCommand(ctx, name, append([]string{"--local"}, args...)...)
	if err != nil {
		return "", err
	}
	cmd.Stdin, cmd.Stderr = nil, nil
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "SLURM_CLUSTERS=") })
	out, err := cmd.Output()
	return string(out), err
}

func (v *Invocation) slurmClusterName(ctx context.Context) (string, error) {
	out, err := v.askSlurm(ctx, "scontrol", "show", "config")
	if err != nil {
		return "", errs.Wrap("ask Slurm for the name of its cluster", err)
	}
	for line := range strings.Lines(out) {
		if key, name, _ := strings.Cut(line, "="); strings.TrimSpace(key) == "ClusterName" {
			return strings.TrimSpace(name), nil
		}
	}
	return "", errs.E(errs.Invalid, "ask Slurm for the name of its cluster", "scontrol show config has no ClusterName")
}
