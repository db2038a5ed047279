package agent

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/agent/systems"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/kmod"
	"github.com/runink/runink/internal/system"
	"github.com/runink/runink/slice/volume"
)

// unverified is what a node says that has systems and no dm-verity.
const unverified = "systems: the kernel has no device mapper, so a system is verified when it is fetched, and not when it is read"

func (a *Agent) newSystems() (*systems.Cache, error) {
	// An agent that was killed has left its mounts.
	left, err := os.ReadDir(a.cfg.Systems)
	for _, dir := range left {
		err = errors.Join(err, volume.UnmountSystem(filepath.Join(a.cfg.Systems, dir.Name())))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return systems.New(systems.Config{
		Dir: filepath.Join(a.cfg.Dir, "systems"), Leader: apiv1.NewSystemServiceClient(a.cfg.API),
		Download: func(ctx context.Context, digest string, offset int64, w io.Writer) error {
			return a.fetch(ctx, a.cfg.Log, &apiv1.DownloadBlobRequest{Digest: digest, Offset: offset}, w, func(error) {})
		},
		Peers: &http.Client{Transport: &http.Transport{TLSClientConfig: a.cfg.Peers, DisableKeepAlives: true}},
		Rate:  a.fetchRate, Room: a.roots.room, Mount: a.mountSystem, Verifies: volume.Verifies(), InUse: a.systemsInUse,
		Signer: a.cfg.Signer, Kernel: a.cfg.Kernel, TimeScale: a.cfg.TimeScale, Log: a.cfg.Log,
	}), nil
}

// fetchRate is an eighth of the link that peers use, so that the four nodes that a source serves leave half of its link to
// heartbeats and jobs. It is 0 if that link does not tell its speed.
func (a *Agent) fetchRate() (bytes int64) {
	return linkMegabits(firstAddress(a.cfg.Addresses())) * 1e6 / 8 / 8
}

func (a *Agent) systemsInUse() (all []*apiv1.SystemVersion) {
	a.inUse.Range(func(_, v any) bool {
		all = append(all, v.(*apiv1.SystemVersion))
		return true
	})
	return all
}

// systemsInMemory returns what the node's systems may take of its memory, which is nothing if it has a disk.
func (a *Agent) systemsInMemory() int64 {
	if _, ok := inRAM(a.cfg.Dir); !ok || a.systems == nil {
		return 0
	}
	return a.systems.Room()
}

// mountedSystem is a mounted version, with its health program running.
type mountedSystem struct {
	*volume.System
	stop func()
}

func (m *mountedSystem) Root() string { return m.Dir }

func (m *mountedSystem) Close() error {
	m.stop()
	return volume.UnmountSystem(m.Dir)
}

// mountSystem uses a new folder each time, so that no parked sandbox with a damaged mount is taken for one of its successor.
func (a *Agent) mountSystem(file string, v *apiv1.SystemVersion) (systems.Mount, error) {
	if err := kmod.Load(kmod.Volumes); err != nil {
		return nil, err
	}
	if v.Kernel == "" { // On the image no job runs without a system.
		if err := kmod.Load(kmod.Jobs); err != nil {
			return nil, err
		}
	}
	if err := publicFolder(a.cfg.Systems); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(a.cfg.Systems, "")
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
	a.mounted.Store(dir, time.Now())
	a.searchGPUs(a.hardware.machine)
	if !v.Hooks || !a.cfg.Hooks {
		return &mountedSystem{s, func() { a.mounted.Delete(dir) }}, nil
	}
	health := &healthProgram{}
	health.init(a.hook(dir, system.Health), a.scaled(healthEvery), a.scaled(healthTimeout))
	ctx, cancel := context.WithCancel(a.life)
	var watching sync.WaitGroup
	a.systemHealth.Store(health, nil)
	watching.Go(func() { health.watch(ctx) })
	return &mountedSystem{s, func() {
		cancel()
		watching.Wait()
		a.systemHealth.Delete(health)
		a.mounted.Delete(dir)
	}}, nil
}

// systemRoots returns the folders of the mounted systems, the newest first.
func (a *Agent) systemRoots() []string {
	since := map[string]time.Time{}
	a.mounted.Range(func(dir, at any) bool {
		since[dir.(string)] = at.(time.Time)
		return true
	})
	return slices.SortedFunc(maps.Keys(since), func(a, b string) int { return since[b].Compare(since[a]) })
}

// checkSystems returns why the node's systems keep it from taking new work.
func (a *Agent) checkSystems() (err error) {
	if a.systems == nil {
		return nil
	}
	a.systemHealth.Range(func(health, _ any) bool {
		err = health.(*healthProgram).err()
		return err == nil
	})
	if trouble := a.systems.Check(); trouble != nil {
		return trouble
	}
	return err
}

// awaitSystem returns the mount of a job's system. The node keeps it until the attempt has ended.
func (t *batchJob) awaitSystem(ctx context.Context, v *apiv1.SystemVersion) (systems.Mount, error) {
	if t.a.systems == nil {
		return nil, errors.New("it cannot mount systems")
	}
	t.a.inUse.Store(t, v)
	if !slices.Contains(t.a.systems.Held(), v.Digest) {
		t.report("preparing", "fetching the system")
	}
	return t.a.systems.Await(ctx, v.Digest)
}
