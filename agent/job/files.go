package job

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent/hardware"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
	"github.com/runink/runink/slice/volume"
)

const (
	// fileServerWait is how long a job waits for the first mount of an export.
	fileServerWait = 5 * time.Minute
	// fuseDevice is the device that Apptainer uses to mount its images.
	fuseDevice = "/dev/fuse"
	// notifyTimeout limits the time spent writing to a job's error file.
	notifyTimeout = 10 * time.Second
)

// jobFiles holds the descriptors passed to a job at launch. The first slot is reserved for the JobLaunch.
type jobFiles []*os.File

// add appends f and returns its descriptor number inside the job's sandbox. It returns 0 if f is nil.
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

// nodeFault attributes err to the node. The job itself is not at fault, so it is held instead of failed.
func (t *Job) nodeFault(err error) error {
	return errs.E(errs.Unavailable, "node "+t.node.Name(), "%w", err)
}

// configureSandbox sets up a job's GPUs, root file system, scratch disk, shared directories and user name.
func (t *Job) configureSandbox(ctx context.Context, l *apiv1.JobLaunch, ls *keeper.LaunchSpec, files *jobFiles) (err error) {
	h, spec := ls.Host, l.Job.GetSpec()
	if h.Devices, err = t.runner.deps.GPUs.Devices(l.Gpus); err != nil {
		return t.nodeFault(err)
	}
	if len(h.Devices) > 0 {
		ls.Kind, l.AmdGpus = sandbox.GPUProgram, hardware.AMDOnly(h.Devices)
		l.GpuUuids, l.GpuTypes = t.runner.deps.GPUs.UUIDs(l.Gpus), t.runner.deps.GPUs.KindsOf(l.Gpus)
		for i, number := range l.Gpus {
			if int(number) < len(l.NodeGpuTypes) {
				l.GpuTypes[i] = l.NodeGpuTypes[number]
			}
		}
	}
	if spec.GetContainer() != "" {
		rootDir, err := t.unpackRoot(ctx, l)
		if err != nil {
			return err
		}
		root, err := volume.Overlay(rootDir, ls.Limits.Memory, ownerOf(l))
		if err != nil {
			return t.nodeFault(errs.Wrap("create the writable layer for --container", err))
		}
		h.Root = files.add(root)
	}
	if len(h.Devices) > 0 && (h.Root != 0 || len(t.runner.Mounts().Roots) > 0) {
		if h.Libraries, err = t.runner.deps.GPUs.Libraries(); err != nil {
			return t.nodeFault(err)
		}
		l.Script.Env = append(l.Script.Env, hardware.LibraryPath(l.Script.Env))
	}
	if l.Rdma {
		devices, err := rdmaDevices()
		if err != nil {
			return t.nodeFault(err)
		}
		ls.Kind, h.Devices = sandbox.GPUProgram, append(h.Devices, devices...)
	}
	if l.HostProfile != nil {
		if err := t.applyHostProfile(l.HostProfile, ls); err != nil {
			return t.nodeFault(err)
		}
	}
	if l.UserNamespaces {
		ls.Kind = sandbox.NestingProgram
		if _, err := os.Stat(fuseDevice); err == nil {
			h.Devices = append(h.Devices, fuseDevice)
		}
		if keeper.OnAppliance() { // On an ordinary host, udev sets the permissions.
			if err := os.Chmod(fuseDevice, 0o666); err != nil {
				return t.nodeFault(err)
			}
		}
	}
	if spec.GetScratch() > 0 {
		scratch, err := t.scratchDisk(ctx, spec.Scratch, ownerOf(l))
		if err != nil {
			return t.nodeFault(errs.Wrap("create the encrypted scratch disk for --tmp", err))
		}
		h.Mounts = append(h.Mounts, sandbox.Mount{Path: "/tmp", FD: files.add(scratch)})
	}
	dirs, err := t.sharedDirs(ctx, l)
	if err != nil {
		// Requeue the job only if the export health check is failing too. That check keeps new jobs off this node,
		// so the job will not be placed here again until the file server is back.
		if t.runner.exports.Err() != nil && !spec.GetNoRequeue() && ctx.Err() == nil {
			return t.requeue(err)
		}
		return t.nodeFault(err)
	}
	for _, f := range dirs {
		h.Mounts = append(h.Mounts, sandbox.Mount{Path: f.Path, ReadOnly: f.ReadOnly, FD: files.add(f.Mount)})
	}
	h.Files = append(h.Files, userFiles(l.User, l.Groups, h.Root != 0 || h.System != "")...)
	return nil
}

// rdmaDevices returns the RDMA devices for a job. It omits umad, which would let the job manage the fabric.
func rdmaDevices() ([]string, error) {
	devices, _ := filepath.Glob(sandbox.RDMADir + "/uverbs*") // fails only for a malformed pattern
	if len(devices) == 0 {
		return nil, errors.New("the job's partition has --rdma, but the node has no RDMA device; load the rdma extension, or the driver on an ordinary host")
	}
	if _, err := os.Stat(sandbox.RDMADir + "/rdma_cm"); err == nil {
		devices = append(devices, sandbox.RDMADir+"/rdma_cm")
	}
	return devices, nil
}

func ownerOf(l *apiv1.JobLaunch) volume.User {
	return volume.User{UID: l.User.GetUid(), GID: l.User.GetGid(), Groups: l.User.GetGroups()}
}

// userFiles returns the /etc/passwd and /etc/group entries that are missing from the job's root file system. An
// unnamed primary group is named after the user. Other unnamed groups are named after their GID.
func userFiles(u *apiv1.User, namedGroups []*apiv1.Group, ownRoot bool) (files []sandbox.File) {
	if _, err := user.LookupId(fmt.Sprint(u.Uid)); err != nil || ownRoot {
		files = append(files, sandbox.File{Path: "/etc/passwd", Before: fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh\n", u.Name, u.Uid, u.Gid, u.Home)})
	}
	groups := ""
	for _, gid := range slicesx.Distinct(append([]uint32{u.Gid}, u.Groups...)) {
		if _, err := user.LookupGroupId(fmt.Sprint(gid)); err == nil && !ownRoot {
			continue
		}
		name := fmt.Sprint("group", gid)
		if i := slices.IndexFunc(namedGroups, func(g *apiv1.Group) bool { return g.Gid == gid }); i >= 0 {
			name = namedGroups[i].Name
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

// sharedDirs returns a job's mounts. The caller must close them.
func (t *Job) sharedDirs(ctx context.Context, l *apiv1.JobLaunch) (dirs []volume.SharedDir, err error) {
	var opened jobFiles
	for _, m := range l.Mounts {
		f := volume.SharedDir{Path: m.Path, ReadOnly: m.ReadOnly}
		if f.Mount, err = t.mount(ctx, m); err != nil {
			opened.close()
			return nil, errs.Wrap("mount "+m.Name, err)
		}
		opened.add(f.Mount)
		dirs = append(dirs, f)
	}
	return dirs, nil
}

// mount returns nil if the job uses the host's directory.
func (t *Job) mount(ctx context.Context, m *apiv1.Mount) (*os.File, error) {
	if m.Nfs != "" {
		return t.mountExport(ctx, volume.Export{Source: m.Nfs, Options: m.NfsOptions})
	} else if m.Type == "" || t.runner.cfg.Kernel == nil {
		return nil, t.awaitHostDir(ctx, m.Path)
	}
	if err := t.runner.requireModule(m.Type); err != nil {
		return nil, err
	}
	return t.mountExport(ctx, volume.Export{Type: m.Type, Source: m.Source, Options: m.Options})
}

func (t *Job) mountExport(ctx context.Context, e volume.Export) (*os.File, error) {
	wait := t.node.Scaled(fileServerWait)
	ctx, cancel := context.WithTimeoutCause(ctx, wait, fmt.Errorf("the file server did not answer within %s", wait))
	defer cancel()
	for b := retry.Jittered(time.Second, 10*time.Second); ; {
		mount, err := t.runner.mounter.Mount(ctx, e)
		if !volume.IsServerUnavailable(err) {
			return mount, err
		}
		t.Log().Warn("file server is unavailable", "err", err)
		t.Report("preparing", "waiting for the file server of "+e.Source)
		if b.Wait(ctx) != nil {
			return nil, errors.Join(context.Cause(ctx), err)
		}
	}
}

// asOwner calls f with the permissions of the job's user and with only the job's shared directories visible.
func (t *Job) asOwner(ctx context.Context, l *apiv1.JobLaunch, f func() error) error {
	dirs, err := t.sharedDirs(ctx, l)
	if err != nil {
		return t.nodeFault(err)
	}
	return volume.AsUser(ctx, ownerOf(l), dirs, f)
}

// notifyOwner appends a line to the job's error file. It is used for errors that the job's init process cannot
// report. A failed write is only logged, because the text is also in the job's record or the node's log.
func (t *Job) notifyOwner(ctx context.Context, text string) {
	ctx, cancel := context.WithTimeout(ctx, t.node.Scaled(notifyTimeout))
	defer cancel()
	l, err := t.fetchLaunch(ctx)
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
		t.Log().Warn("failed to write to the job's error file", "err", err)
	}
}
