package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
	"github.com/runink/runink/slice/volume"
)

const (
	// fileServerWait is how long a job waits for the first mount of an export.
	fileServerWait = 5 * time.Minute
	// fuseDevice is by which Apptainer mounts its images.
	fuseDevice = "/dev/fuse"
	// tellTimeout bounds the attempt to write into a job's error file.
	tellTimeout = 10 * time.Second
)

// jobFiles are the descriptors of a job's launch. The first is kept for the JobLaunch.
type jobFiles []*os.File

// add returns the number that a descriptor has in the job's sandbox, and 0 for nil.
func (j *jobFiles) add(f *os.File) int {
	if f == nil {
		return 0
	}
	*j = append(*j, f)
	return slicechan.FirstFD + len(*j) - 1
}

func (j *jobFiles) close() {
	for _, f := range *j {
		f.Close()
	}
}

// nodeFault marks an error for which the job is held, because the job itself is in order.
func (t *batchJob) nodeFault(err error) error {
	return errs.E(errs.Unavailable, "node "+t.a.cfg.Node, "%w", err)
}

// furnishJob gives a job its GPUs, root, scratch disk, shared folders and user's name.
func (t *batchJob) furnishJob(ctx context.Context, l *apiv1.JobLaunch, ls *keeper.LaunchSpec, files *jobFiles) (err error) {
	h, spec := ls.Host, l.Job.GetSpec()
	if h.Devices, err = gpuDevices(t.a.gpus(), l.Gpus); err != nil {
		return t.nodeFault(err)
	}
	if len(h.Devices) > 0 {
		ls.Kind, l.AmdGpus = sandbox.GPUProgram, ofAMD(h.Devices)
	}
	if spec.GetContainer() != "" {
		folder, err := t.unpackRoot(ctx, l)
		if err != nil {
			return err
		}
		root, err := volume.Overlay(folder, ls.Limits.Memory, ownerOf(l))
		if err != nil {
			return t.nodeFault(errs.Wrap("make the writable layer of --container", err))
		}
		h.Root = files.add(root)
	}
	if len(h.Devices) > 0 && (h.Root != 0 || len(t.a.extensionRoots()) > 0) {
		if h.Libraries, err = gpuLibraries(t.a.cfg.Settings, t.a.extensionRoots()); err != nil {
			return t.nodeFault(err)
		}
		l.Script.Env = append(l.Script.Env, libraryPath(l.Script.Env))
	}
	if l.Rdma {
		devices, err := rdmaDevices()
		if err != nil {
			return t.nodeFault(err)
		}
		ls.Kind, h.Devices = sandbox.GPUProgram, append(h.Devices, devices...)
	}
	if l.UserNamespaces {
		ls.Kind = sandbox.NestingProgram
		if _, err := os.Stat(fuseDevice); err == nil {
			h.Devices = append(h.Devices, fuseDevice)
		}
		if keeper.OnAppliance() { // On a host, udev does that.
			if err := os.Chmod(fuseDevice, 0o666); err != nil {
				return t.nodeFault(err)
			}
		}
	}
	if spec.GetScratch() > 0 {
		scratch, err := t.scratchDisk(ctx, spec.Scratch, ownerOf(l))
		if err != nil {
			return t.nodeFault(errs.Wrap("make the encrypted scratch disk of --tmp", err))
		}
		h.Mounts = append(h.Mounts, sandbox.Mount{Path: "/tmp", FD: files.add(scratch)})
	}
	folders, err := t.sharedFolders(ctx, l)
	if err != nil {
		// Such a node takes no further job, so this one does not come back before the file server does.
		if t.a.exports.err() != nil && !spec.GetNoRequeue() && ctx.Err() == nil {
			return t.requeue(err)
		}
		return t.nodeFault(err)
	}
	for _, f := range folders {
		h.Mounts = append(h.Mounts, sandbox.Mount{Path: f.Path, ReadOnly: f.ReadOnly, FD: files.add(f.Mount)})
	}
	h.Files = append(h.Files, userFiles(l.User, l.Groups, h.Root != 0 || h.System != "")...)
	return nil
}

// rdmaDevices leaves out umad, by which a job could manage the fabric.
func rdmaDevices() ([]string, error) {
	devices, _ := filepath.Glob(sandbox.RDMADir + "/uverbs*") // it fails only for a bad pattern
	if len(devices) == 0 {
		return nil, errors.New("its partition has --rdma, and the node has no RDMA device; load the extension rdma, or the driver on a host")
	}
	if _, err := os.Stat(sandbox.RDMADir + "/rdma_cm"); err == nil {
		devices = append(devices, sandbox.RDMADir+"/rdma_cm")
	}
	return devices, nil
}

// libraryPath puts the host's libraries before those that the job's variables name.
func libraryPath(env [][]byte) []byte {
	const name = "LD_LIBRARY_PATH="
	for _, e := range slices.Backward(env) {
		if rest, ok := strings.CutPrefix(string(e), name); ok && rest != "" {
			return []byte(name + sandbox.LibraryDir + ":" + rest)
		}
	}
	return []byte(name + sandbox.LibraryDir)
}

func ownerOf(l *apiv1.JobLaunch) volume.User {
	return volume.User{UID: l.User.GetUid(), GID: l.User.GetGid(), Groups: l.User.GetGroups()}
}

// userFiles gives names to a user and groups that the job's system does not know. Without a recorded name,
// the primary group is called as the user is, and the others by their number.
func userFiles(u *apiv1.User, named []*apiv1.Group, ownRoot bool) (files []sandbox.File) {
	if _, err := user.LookupId(fmt.Sprint(u.Uid)); err != nil || ownRoot {
		files = append(files, sandbox.File{Path: "/etc/passwd", Before: fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh\n", u.Name, u.Uid, u.Gid, u.Home)})
	}
	groups := ""
	for _, gid := range slices.Compact(slices.Sorted(slices.Values(append([]uint32{u.Gid}, u.Groups...)))) {
		if _, err := user.LookupGroupId(fmt.Sprint(gid)); err == nil && !ownRoot {
			continue
		}
		name := fmt.Sprint("group", gid)
		if at := slices.IndexFunc(named, func(g *apiv1.Group) bool { return g.Gid == gid }); at >= 0 {
			name = named[at].Name
		} else if gid == u.Gid {
			name = u.Name
		}
		groups += fmt.Sprintf("\n%s:x:%d:%s", name, gid, u.Name)
	}
	if groups != "" {
		files = append(files, sandbox.File{Path: "/etc/group", After: groups + "\n"})
	}
	return files
}

// sharedFolders returns a job's mounts. The caller closes them.
func (t *batchJob) sharedFolders(ctx context.Context, l *apiv1.JobLaunch) (folders []volume.Folder, err error) {
	var made jobFiles
	for _, m := range l.Mounts {
		f := volume.Folder{Path: m.Path, ReadOnly: m.ReadOnly}
		if m.Nfs != "" {
			if f.Mount, err = t.mountNFS(ctx, volume.Export{Source: m.Nfs, Options: m.NfsOptions}); err != nil {
				made.close()
				return nil, errs.Wrap("mount "+m.Name, err)
			}
			made.add(f.Mount)
		}
		folders = append(folders, f)
	}
	return folders, nil
}

func (t *batchJob) mountNFS(ctx context.Context, e volume.Export) (*os.File, error) {
	wait := t.a.scaled(fileServerWait)
	ctx, cancel := context.WithTimeoutCause(ctx, wait, fmt.Errorf("the file server did not answer within %s", wait))
	defer cancel()
	for b := newBackoff(time.Second, 10*time.Second); ; {
		mount, err := t.a.nfs.Mount(ctx, e)
		if !volume.ServerAway(err) {
			return mount, err
		}
		t.log.Warn("the file server is away", "err", err)
		t.report("preparing", "waiting for the file server of "+e.Source)
		if b.wait(ctx) != nil {
			return nil, errors.Join(context.Cause(ctx), err)
		}
	}
}

// asOwner calls f with the rights of a job's user and with only the job's shared folders in sight.
func (t *batchJob) asOwner(ctx context.Context, l *apiv1.JobLaunch, f func() error) error {
	folders, err := t.sharedFolders(ctx, l)
	if err != nil {
		return t.nodeFault(err)
	}
	return volume.AsUser(ctx, ownerOf(l), folders, f)
}

// tellOwner appends a line to a job's error file, for faults that the job's first process cannot report. The job's
// record or the node's log has the same text, so a failure is only logged.
func (t *batchJob) tellOwner(ctx context.Context, text string) {
	ctx, cancel := context.WithTimeout(ctx, t.a.scaled(tellTimeout))
	defer cancel()
	l, err := t.askForJob(ctx)
	if _, _, name := job.Files(l.GetJob()); err == nil && name != os.DevNull {
		err = t.asOwner(ctx, l, func() error {
			unix.Umask(int(l.Script.GetUmask()))
			if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
				return err
			}
			f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE|unix.O_NONBLOCK, 0o666)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(f, "runink: error:", text)
			return errors.Join(err, f.Close())
		})
	}
	if err != nil {
		t.log.Warn("the job's error file does not have the fault", "err", err)
	}
}
