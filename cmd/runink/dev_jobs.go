package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/runink/runink/init/devnode"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// devRootID is the user and group ID under which root is registered in the dev cluster. Root's real ID cannot be
// used, because jobs never run with ID 0.
const devRootID = 65000

// sudoer returns the IDs of the user who started this process with sudo, or zeros if sudo was not used.
func sudoer() (uid, gid int) {
	uid, uidErr := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, gidErr := strconv.Atoi(os.Getenv("SUDO_GID"))
	if uidErr != nil || gidErr != nil || os.Geteuid() != 0 {
		return 0, 0
	}
	return uid, gid
}

// devOwnUser returns the uid under which the cluster knows the user who started the dev node, or 0 if an ordinary
// user started it with sudo. See devnode.Config.OwnUser.
func devOwnUser() uint32 {
	if uid, _ := sudoer(); uid != 0 {
		return 0
	}
	return uint32(cmp.Or(os.Geteuid(), devRootID))
}

func (d *devCluster) jobsDir() string { return filepath.Join(d.dir.path, devnode.JobsDir) }

func (d *devCluster) commandsDir() string { return filepath.Join(d.jobsDir(), "bin") }

// enableJobs configures a new cluster for the developer's batch jobs and creates symlinks for the Slurm commands.
func (d *devCluster) enableJobs(ctx context.Context, herd string) error {
	// The symlinks are created last, so if they exist the defaults have already been applied. Do not apply them
	// again, because the developer may have changed or deleted them.
	_, err := os.Stat(d.commandsDir())
	if errors.Is(err, os.ErrNotExist) {
		if err = d.putJobDefaults(ctx, herd); err == nil {
			err = os.Mkdir(d.commandsDir(), 0o755)
		}
	}
	if err != nil {
		return err
	}
	for _, name := range job.Commands() {
		link := filepath.Join(d.commandsDir(), name)
		err = errors.Join(err, os.RemoveAll(link), os.Symlink(d.binary, link))
	}
	return errs.Wrap("link Slurm commands", err)
}

// putJobDefaults registers the user, a partition and the directories that jobs can access.
func (d *devCluster) putJobDefaults(ctx context.Context, herd string) error {
	uid, gid := sudoer()
	uid, gid = cmp.Or(uid, os.Geteuid()), cmp.Or(gid, os.Getegid())
	account, err := user.LookupId(strconv.Itoa(uid))
	if err != nil { // The user is in a directory service that this binary cannot query.
		account = &user.User{Username: cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("USER"), "developer"), HomeDir: cmp.Or(os.Getenv("HOME"), "/")}
	}
	for _, args := range [][]string{
		{"node", "label", devNode, "submit-host=true"},
		{"partition", "put", devName, "--nodes-with", "node=" + devNode, "--default"},
		{"user", "put", account.Username, "--uid", fmt.Sprint(cmp.Or(uid, devRootID)), "--gid", fmt.Sprint(cmp.Or(gid, devRootID)), "--home", account.HomeDir, "--herds", herd},
	} {
		if _, err := d.captureCommand(ctx, args...); err != nil {
			return err
		}
	}
	for name, dir := range map[string]string{"home": account.HomeDir, "work": "."} {
		dir, err := filepath.Abs(dir)
		if err == nil {
			dir, err = filepath.EvalSymlinks(dir)
		}
		if err == nil {
			_, err = d.captureCommand(ctx, "mount", "put", name, "--at", dir)
		}
		if err != nil {
			eprintf(d.c, "jobs cannot access the %s directory: %v\n", name, err)
		}
	}
	return nil
}
