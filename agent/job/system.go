package job

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/systems"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/kmod"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/slice/volume"
)

func (rn *Runner) newSystems() (*systems.Cache, error) {
	// Remove the mounts that a killed agent left behind.
	staleMounts, err := os.ReadDir(rn.cfg.Systems)
	for _, dir := range staleMounts {
		err = errors.Join(err, volume.UnmountSystem(filepath.Join(rn.cfg.Systems, dir.Name())))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return systems.New(systems.Config{
		Dir: filepath.Join(rn.deps.Dir, "systems"), Leader: apiv1.NewSystemServiceClient(rn.node.API()),
		InLargeCluster: func() bool { return apiclient.InLargeCluster(rn.node.API()) },
		Download: func(ctx context.Context, digest string, offset int64, w io.Writer) error {
			return rn.deps.Blobs.Fetch(ctx, rn.deps.Log, &apiv1.DownloadBlobRequest{Digest: digest, Offset: offset}, w, func(error) {})
		},
		Peers: &http.Client{Transport: &http.Transport{TLSClientConfig: rn.cfg.Peers, DisableKeepAlives: true}},
		Rate:  rn.fetchRate, EnsureSpace: rn.roots.ensureSpace, Mount: rn.mountSystem, VerifiesOnRead: volume.CanVerify(), InUse: rn.systemsInUse,
		Signer: rn.cfg.Signer, Kernel: rn.cfg.Kernel, TimeScale: rn.deps.TimeScale, Log: rn.deps.Log,
		OnDaemonReady:   rn.deps.GPUs.Scan, // the daemon may have partitioned the GPUs
		OpenDaemonPorts: rn.cfg.OpenDaemonPorts,
	}), nil
}

// fetchRate returns the download rate limit in bytes per second, or 0 if the link speed is unknown. The limit is an
// eighth of the speed of the link to other nodes. A node serves at most four downloads at a time, so they use at
// most half of its bandwidth. The other half remains for heartbeats and jobs.
func (rn *Runner) fetchRate() (bytes int64) {
	return hardware.LinkMegabits(rn.deps.Address()) * 1e6 / 8 / 8
}

func (rn *Runner) systemsInUse() (all []*apiv1.SystemVersion) {
	rn.jobSystems.Range(func(_, v any) bool {
		all = append(all, v.(*apiv1.SystemVersion))
		return true
	})
	return all
}

// SystemsInMemory returns how much memory the node's systems may occupy. It returns 0 if the node has a disk.
func (rn *Runner) SystemsInMemory() int64 {
	if _, ok := statedisk.InRAM(rn.deps.Dir); !ok || rn.systems == nil {
		return 0
	}
	return rn.systems.RequiredBytes()
}

// mountedSystem is a mounted system version, together with its running health program.
type mountedSystem struct {
	*volume.System
	stop func()
}

func (m *mountedSystem) Root() string { return m.Dir }

func (m *mountedSystem) Close() error {
	m.stop()
	return volume.UnmountSystem(m.Dir)
}

// mountSystem mounts a system version. It uses a new directory each time, because sandboxes are built in advance
// (parked). If a corrupt mount were replaced at the same path, a parked sandbox that still holds the corrupt mount
// could be mistaken for one that holds the new mount.
func (rn *Runner) mountSystem(file string, v *apiv1.SystemVersion) (systems.Mount, error) {
	if err := kmod.Load(kmod.Volumes); err != nil {
		return nil, err
	}
	if v.Kernel == "" { // On the node image every job needs a system, so this is the time to load the modules for jobs.
		if err := kmod.Load(kmod.Jobs); err != nil {
			return nil, err
		}
	}
	if err := mkdirPublic(rn.cfg.Systems); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(rn.cfg.Systems, "")
	if err != nil {
		return nil, err
	}
	s, err := volume.MountSystem(file, dir, v.RootHash, v.Blocks)
	if err != nil {
		return nil, errors.Join(err, volume.UnmountSystem(dir))
	}
	if v.Kernel != "" {
		return &mountedSystem{s, func() {}}, nil
	}
	rn.mountTimes.Store(dir, time.Now())
	rn.deps.GPUs.Scan()
	if !v.Hooks || !rn.cfg.Hooks {
		return &mountedSystem{s, func() { rn.mountTimes.Delete(dir) }}, nil
	}
	health := &healthProgram{}
	health.init(rn.hook(dir, system.Health), rn.node.Scaled(HealthInterval), rn.node.Scaled(healthTimeout))
	ctx, cancel := context.WithCancel(rn.node.Context())
	var wg sync.WaitGroup
	rn.systemHealth.Store(health, nil)
	wg.Go(func() { health.watch(ctx) })
	return &mountedSystem{s, func() {
		cancel()
		wg.Wait()
		rn.systemHealth.Delete(health)
		rn.mountTimes.Delete(dir)
	}}, nil
}

// SystemRoots returns the mount points of the mounted systems, newest first.
func (rn *Runner) SystemRoots() []string {
	mountedAt := map[string]time.Time{}
	rn.mountTimes.Range(func(dir, mountTime any) bool {
		mountedAt[dir.(string)] = mountTime.(time.Time)
		return true
	})
	return slices.SortedFunc(maps.Keys(mountedAt), func(a, b string) int { return mountedAt[b].Compare(mountedAt[a]) })
}

// checkSystems returns an error if a problem with the node's systems should prevent it from accepting new work.
func (rn *Runner) checkSystems() (err error) {
	if rn.systems == nil {
		return nil
	}
	rn.systemHealth.Range(func(health, _ any) bool {
		err = health.(*healthProgram).err()
		return err == nil
	})
	if cacheErr := rn.systems.Check(); cacheErr != nil {
		return cacheErr
	}
	return err
}

// awaitSystem waits for a system to be mounted and returns the mount. The system stays mounted until ReleaseSystem.
func (rn *Runner) awaitSystem(ctx context.Context, user workload.Attempt, v *apiv1.SystemVersion) (systems.Mount, error) {
	if rn.systems == nil {
		return nil, errors.New("this node cannot mount systems")
	}
	rn.jobSystems.Store(user, v)
	if !slices.Contains(rn.systems.MountedDigests(), v.Digest) {
		user.Report("preparing", "fetching the system")
	}
	return rn.systems.Await(ctx, v.Digest)
}

// UseSystem is awaitSystem for a pipeline slice. It returns the mount point.
func (rn *Runner) UseSystem(ctx context.Context, user workload.Attempt, v *apiv1.SystemVersion) (string, error) {
	m, err := rn.awaitSystem(ctx, user, v)
	if err != nil {
		return "", err
	}
	return m.Root(), nil
}

// ReleaseSystem ends an attempt's use of its system, if it has one.
func (rn *Runner) ReleaseSystem(user workload.Attempt) { rn.jobSystems.Delete(user) }

// Mounts returns the systems and extensions that are mounted.
func (rn *Runner) Mounts() systems.Mounted {
	if rn.systems == nil {
		return systems.Mounted{}
	}
	return rn.systems.Mounted()
}

// RunGPUTool implements hardware.GPUMonitor.RunTool, with the program of an extension or of the host.
func (rn *Runner) RunGPUTool(ctx context.Context, name string, args ...string) ([]byte, error) {
	if rn.systems != nil && rn.cfg.Kernel != nil {
		return rn.systems.RunGPUTool(ctx, name, args...)
	}
	return exec.CommandContext(ctx, name, args...).CombinedOutput()
}
