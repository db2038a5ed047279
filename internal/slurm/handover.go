package slurm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// AdminCommand is the hidden command of the runink binary that runs the verbs of package admin.
const AdminCommand = "slurm-admin"

// isAdminVerb reports whether the arguments of scontrol or sacctmgr change something other than jobs.
func (p *process) isAdminVerb(args []string) bool {
	abbreviates := func(word string, shortest int, names ...string) bool {
		return len(word) >= shortest && slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, strings.ToLower(word)) })
	}
	hasKey := func(names ...string) bool {
		return slices.ContainsFunc(args[1:], func(arg string) bool {
			key, _, _ := strings.Cut(arg, "=")
			return abbreviates(key, 3, names...)
		})
	}
	switch {
	case len(args) == 0:
		return false
	case p.Name == "sacctmgr":
		return abbreviates(args[0], 3, "add", "create", "modify", "update", "delete", "remove")
	case abbreviates(args[0], 2, "update"):
		return !hasKey("jobid", "jobname", "stepid") && hasKey("nodename", "partitionname", "reservationname")
	}
	return abbreviates(args[0], 3, "reboot_nodes", "cancel_reboot", "create", "delete")
}

// runAdminVerb hands the command over to the runink binary, which can read the caller's credentials. That keeps the
// code for TLS and logins out of runink-job.
func (p *process) runAdminVerb(ctx context.Context, o *options, args []string) error {
	if o.Has("readonly") {
		return cmdline.Invalid("Can't run this command in readonly mode.")
	}
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	binary, err := findRunink()
	if err != nil {
		return errs.E(errs.NotFound, "", "%s %s needs the runink binary: %w", p.Name, args[0], err).WithHint("run the command on a submit host, with runink on the PATH")
	}
	flags := []string{AdminCommand, "--cluster=" + site.Cluster, fmt.Sprint("--immediate=", o.Has("immediate")), fmt.Sprint("--quiet=", o.Has("quiet")), "--", p.Name}
	cmd := exec.CommandContext(ctx, binary, append(flags, args...)...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = p.Env, p.Stdin, flushingWriter{p}, p.Stderr
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return cmdline.ExitCode(exit.ExitCode())
	}
	return err
}

// flushingWriter shows a prompt before its answer is read.
type flushingWriter struct{ p *process }

func (w flushingWriter) Write(data []byte) (int, error) {
	n, err := w.p.Stdout.Write(data)
	if err != nil {
		return n, err
	}
	return n, w.p.Stdout.Flush()
}

// findRunink prefers the binary that belongs to this one, which has the same release.
func findRunink() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), "runink")); err == nil {
		return path, nil
	}
	return exec.LookPath("runink")
}
