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
	"github.com/runink/runink/internal/job"
)

// devRootID is recorded for root, because no job has the id 0.
const devRootID = 65000

// sudoer returns the ids of the user who has started this with sudo, or zeros.
func sudoer() (uid, gid int) {
	uid, uidErr := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, gidErr := strconv.Atoi(os.Getenv("SUDO_GID"))
	if uidErr != nil || gidErr != nil || os.Geteuid() != 0 {
		return 0, 0
	}
	return uid, gid
}

// devOwnUser is devnode.Config.OwnUser.
func devOwnUser() uint32 {
	if uid, _ := sudoer(); uid != 0 {
		return 0
	}
	return uint32(cmp.Or(os.Geteuid(), devRootID))
}

func (d *devCluster) jobsFolder() string { return filepath.Join(d.folder.path, devnode.JobsFolder) }

func (d *devCluster) commandsFolder() string { return filepath.Join(d.jobsFolder(), "bin") }

// takeJobs prepares a new cluster for the developer's jobs, and links Slurm's commands.
func (d *devCluster) takeJobs(ctx context.Context, herd string) error {
	// The links come last, so a folder that has them has had its defaults. The developer may have changed or deleted those since.
	_, err := os.Stat(d.commandsFolder())
	if errors.Is(err, os.ErrNotExist) {
		if err = d.putJobDefaults(ctx, herd); err == nil {
			err = os.Mkdir(d.commandsFolder(), 0o755)
		}
	}
	if err != nil {
		return err
	}
	for _, name := range job.Commands() {
		link := filepath.Join(d.commandsFolder(), name)
		err = errors.Join(err, os.RemoveAll(link), os.Symlink(d.binary, link))
	}
	return errs.Wrap("link Slurm's commands", err)
}

// putJobDefaults records the user, a partition and the folders that jobs see.
func (d *devCluster) putJobDefaults(ctx context.Context, herd string) error {
	uid, gid := sudoer()
	uid, gid = cmp.Or(uid, os.Geteuid()), cmp.Or(gid, os.Getegid())
	who, err := user.LookupId(strconv.Itoa(uid))
	if err != nil { // It is in a directory that this program cannot ask.
		who = &user.User{Username: cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("USER"), "developer"), HomeDir: cmp.Or(os.Getenv("HOME"), "/")}
	}
	for _, args := range [][]string{
		{"node", "label", devNode, "submit-host=true"},
		{"partition", "put", devName, "--nodes-with", "node=" + devNode, "--default"},
		{"user", "put", who.Username, "--uid", fmt.Sprint(cmp.Or(uid, devRootID)), "--gid", fmt.Sprint(cmp.Or(gid, devRootID)), "--home", who.HomeDir, "--herds", herd},
	} {
		if _, err := d.typed(ctx, args...); err != nil {
			return err
		}
	}
	for name, dir := range map[string]string{"home": who.HomeDir, "work": "."} {
		dir, err := filepath.Abs(dir)
		if err == nil {
			dir, err = filepath.EvalSymlinks(dir)
		}
		if err == nil {
			_, err = d.typed(ctx, "mount", "put", name, "--at", dir)
		}
		if err != nil {
			fmt.Fprintf(d.c.ErrOrStderr(), "jobs have no %s folder: %v\n", name, err)
		}
	}
	return nil
}
