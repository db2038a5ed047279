package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/slice/rootfs"
)

const (
	keepRoots  = 7 * 24 * time.Hour // after their last use
	sweepRoots = time.Hour
	// rootLink, in the folder of an attempt, points to the root that it uses. It outlives the agent.
	rootLink = "root"
)

// jobRoots holds the unpacked root file systems of jobs. Each user has copies of their own. A shared copy would give
// an image to anybody who knows its digest, and its files could not belong to each job's user.
type jobRoots struct {
	agentDir string

	mu        sync.Mutex // also held while roots are removed
	unpacking map[string]chan struct{}
}

func (r *jobRoots) dir() string { return filepath.Join(r.agentDir, "roots") }

// unpackRoot returns the folder with the root of a job, and adds the variables of an image to the job's.
func (t *batchJob) unpackRoot(ctx context.Context, l *apiv1.JobLaunch) (string, error) {
	var source *rootfs.Source
	if err := t.asOwner(ctx, l, func() (err error) {
		source, err = rootfs.Open(l.Job.Spec.Container)
		return err
	}); err != nil {
		return "", t.rootFault(ctx, err)
	}
	defer source.Close()
	for _, e := range source.Env {
		if !strings.HasPrefix(e, "HOME=") {
			l.Script.Env = append(l.Script.Env, []byte(e))
		}
	}
	roots := &t.a.roots
	folder := filepath.Join(roots.dir(), fmt.Sprintf("%d-%d-%s", l.User.Uid, l.User.Gid, source.Digest))
	release, err := roots.hold(ctx, folder, t.dir)
	if err != nil {
		return "", t.nodeFault(err)
	}
	defer release()
	if now := time.Now(); os.Chtimes(folder, now, now) == nil {
		return folder, nil
	}
	t.report("preparing", "unpacking the root file system")
	part, err := os.MkdirTemp(roots.dir(), filepath.Base(folder)+".")
	if err != nil {
		return "", t.nodeFault(err)
	}
	if err = t.fillRoot(ctx, l, source, part); err == nil {
		err = os.Rename(part, folder)
	}
	if err != nil {
		return "", t.rootFault(ctx, errors.Join(err, os.RemoveAll(part)))
	}
	return folder, nil
}

// rootFault fails a job whose root cannot be used, unless the node is at fault.
func (t *batchJob) rootFault(ctx context.Context, err error) error {
	if errors.Is(err, errs.Unavailable) || ctx.Err() != nil {
		return err
	}
	err = errs.E(errs.Invalid, "--container", "%w", err).WithHint("name a folder, tar file or OCI image in a shared folder that you can read")
	t.tellOwner(ctx, err.Error())
	return err
}

func (t *batchJob) fillRoot(ctx context.Context, l *apiv1.JobLaunch, source *rootfs.Source, folder string) error {
	to, err := os.OpenRoot(folder)
	if err != nil {
		return t.nodeFault(err)
	}
	defer to.Close()
	disk, err := to.Open(".")
	if err != nil {
		return t.nodeFault(err)
	}
	defer disk.Close()
	if err := disk.Chown(int(l.User.Uid), int(l.User.Gid)); err != nil {
		return t.nodeFault(err)
	}
	room := func(size int64) error {
		// Another goroutine looks, because the unpacking thread does not see the node's disk.
		found := make(chan error)
		go func() { found <- t.a.roots.room(size) }()
		return errors.Join(<-found, ctx.Err())
	}
	if err := t.asOwner(ctx, l, func() error { return source.Unpack(to, room) }); err != nil {
		return err
	}
	return os.NewSyscallError("syncfs", unix.Syncfs(int(disk.Fd()))) // a power cut must not leave half a root under its final name
}

// hold keeps a root for as long as the attempt's folder exists, and waits until no other job unpacks it.
func (r *jobRoots) hold(ctx context.Context, folder, attemptDir string) (release func(), err error) {
	link := filepath.Join(attemptDir, rootLink)
	r.mu.Lock()
	err = errors.Join(os.MkdirAll(r.dir(), 0o700), os.RemoveAll(link), os.Symlink(folder, link))
	if r.unpacking[folder] == nil {
		r.unpacking[folder] = make(chan struct{}, 1)
	}
	turn := r.unpacking[folder]
	r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// room reports whether size bytes fit above the disk's reserve. It gives up unused roots for them.
func (r *jobRoots) room(size int64) error {
	s, err := spaceOf(r.agentDir)
	if err == nil && size > s.above() {
		err = r.sweep(0)
		if err == nil {
			s, err = spaceOf(r.agentDir)
		}
	}
	if err == nil && size > s.above() {
		return errs.E(errs.Exhausted, "", "it does not fit on the node's disk, which has room for %d MiB", max(0, s.above())>>20)
	}
	return err
}

// sweep removes the roots that no job has used for a time.
func (r *jobRoots) sweep(unused time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	roots, err := os.ReadDir(r.dir())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	attempts, attemptsErr := os.ReadDir(filepath.Join(r.agentDir, "attempts"))
	if err := errors.Join(err, attemptsErr); err != nil {
		return err
	}
	held := map[string]bool{}
	for _, a := range attempts {
		if to, err := os.Readlink(filepath.Join(r.agentDir, "attempts", a.Name(), rootLink)); err == nil {
			held[filepath.Base(to)] = true
		}
	}
	for _, root := range roots {
		name, _, partial := strings.Cut(root.Name(), ".")
		info, infoErr := root.Info()
		if held[name] || infoErr != nil || !partial && time.Since(info.ModTime()) < unused {
			continue
		}
		delete(r.unpacking, filepath.Join(r.dir(), name))
		// With another name first, so that no job finds half of it after a crash.
		folder := filepath.Join(r.dir(), root.Name())
		err = errors.Join(err, os.Rename(folder, folder+".old"), os.RemoveAll(folder+".old"))
	}
	return err
}

// tendRoots sweeps at intervals until ctx ends.
func (a *Agent) tendRoots(ctx context.Context) {
	for sleep(ctx, sweepRoots) == nil {
		if err := a.roots.sweep(keepRoots); err != nil {
			a.cfg.Log.Warn("unused root file systems were not removed", "err", err)
		}
	}
}
