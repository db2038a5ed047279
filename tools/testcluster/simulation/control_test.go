package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/barn/simdisk"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

const (
	diskSize    = 1 << 30
	diskReserve = 256 << 10
	syncTime    = 2 * time.Millisecond // of a healthy disk
)

// controlNode runs the real server.
type controlNode struct {
	*node
	software  software
	disk      *simdisk.Disk
	syncDelay atomic.Int64  // nanoseconds, in addition to syncTime
	fillers   atomic.Int32  // the number of faults that keep the disk full
	defects   atomic.Int32  // the number of faults that make syncs fail
	waiting   atomic.Bool   // the server has stopped serving, and waits for an operator
	ballast   atomic.Uint64 // the bytes that remain free on a full disk
	damaged   atomic.Bool   // a fault has changed its files; a crash alone must never look like that
	replica   atomic.Pointer[barn.Barn]
}

func (c *cluster) newControl() *controlNode {
	n := &controlNode{node: c.newNode(fmt.Sprint("c", c.hosts+1), nodecfg.RoleControl), disk: simdisk.New()}
	n.config.StateVersion = cmp.Or(c.stateVersion, barn.StateVersion)
	c.controls = append(c.controls, n)
	return n
}

func (c *cluster) addControl() {
	n := c.newControl()
	c.event("%s joins", n.name)
	n.join()
	n.startProcess()
}

// removeControl removes a control node from the cluster, and switches it off for good.
func (c *cluster) removeControl(n *controlNode) {
	c.event("%s is removed", n.name)
	_, err := v1.NewNodeServiceClient(c.api).Remove(c.t.Context(), &v1.RemoveNodeRequest{Name: n.name})
	c.must(err)
	c.controls = slices.DeleteFunc(c.controls, func(other *controlNode) bool { return other == n })
	c.await("the removal of the voter", func(ctx context.Context) error {
		status, err := v1.NewClusterServiceClient(c.api).Status(ctx, &v1.ClusterStatusRequest{})
		if err == nil && int(status.Voters) > len(c.controls) {
			return fmt.Errorf("there are %d voters", status.Voters)
		}
		return err
	})
	if n.isUp() {
		n.powerOff()
	}
}

func (n *controlNode) startProcess() {
	p := n.newProcess()
	n.config.StateVersion = n.c.stateVersion
	disk := barn.Disk{LogFiles: n.disk, Free: n.freeSpace, BeforeSync: func(file string) error { return n.beforeSync(p.ctx, file) }}
	o := apiserver.Options{
		Config: n.config, NodeDir: n.identity(), KEKFile: n.kekFile(), BarnDir: filepath.Join(n.dir, "barn"), BlobDir: filepath.Join(n.dir, "blobs"),
		Listen: fmt.Sprint("[::]:", nodecfg.PortAPI), RaftListen: fmt.Sprint("[::]:", nodecfg.PortRaft), Network: p.sockets,
		Addresses: n.addresses, CertificateTime: n.certificateTime, OnTrial: func() bool { return false }, Log: p.log, MinStateVersion: min(n.c.stateVersion, barn.MinStateVersion),
		Status: func(s nodecfg.Status) { n.waiting.Store(s.State == nodecfg.StateWaiting) },
		Tune: func(b *barn.Config) {
			// With these sizes, a few minutes are enough to rotate segments and to send snapshots.
			b.SegmentSize, b.SnapshotEvery, b.DiskReserve = 64<<10, 32, diskReserve
			b.Disk = disk
			b.OnElected = func(term uint64) { n.c.oracle.elected(n.name, term) }
		},
		TuneBlobs: func(b *artifacts.Config) { b.ScrubInterval = scrubInterval },
		TuneServices: func(all service.Set) {
			create := all[0].New
			all[0].New = func(h *service.Host, m *runs.Manager) any {
				n.c.background.Go(func() { n.watchState(p.ctx, h.Barn) })
				return create(h, m)
			}
		},
	}
	o.Programs, o.BootID = &n.software, n.software.bootID()
	n.run(p, func() error {
		for {
			// A replica can neither start nor install a snapshot on a full or failing disk. PID 1 keeps restarting it.
			err := apiserver.Run(p.ctx, o)
			if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EIO) || retry.Sleep(p.ctx, time.Second) != nil {
				return err
			}
			p.sockets.CloseAll()
		}
	})
}

func (n *controlNode) beforeSync(ctx context.Context, file string) error {
	if file == "log-meta" {
		return nil // raft-wal holds a sync.Mutex, so time cannot pass
	}
	select {
	case <-time.After(syncTime + time.Duration(n.syncDelay.Load())):
	case <-ctx.Done():
	}
	if n.defects.Load() > 0 {
		return syscall.EIO
	}
	if file == "tables" && n.fillers.Load() > 0 && n.ballast.Load() == 0 { // the log's segments are allocated in advance
		return syscall.ENOSPC
	}
	return nil
}

func (n *controlNode) freeSpace(string) (free, total uint64, err error) {
	if n.fillers.Load() > 0 {
		return n.ballast.Load(), diskSize, nil
	}
	return diskSize, diskSize, nil
}

// watchState shows the replica's state to the oracle. All replicas do so at the same instants, when they are most
// likely to be at the same index.
func (n *controlNode) watchState(ctx context.Context, b *barn.Barn) {
	const interval = 2 * time.Second
	n.replica.Store(b)
	if damage := b.Rebuilding(); damage != "" && !n.damaged.Load() {
		n.c.violation("%s is damaged: %s", n, damage)
	}
	var lastIndex uint64
	for retry.Sleep(ctx, time.Until(time.Now().Truncate(interval).Add(interval))) == nil {
		v, err := b.View(ctx, barn.Stale)
		if err != nil {
			return // the replica has stopped, which node.run reports
		}
		if v.Index() != lastIndex {
			lastIndex = v.Index()
			n.c.oracle.applied(n.name, v)
		}
	}
}

func (n *controlNode) killProcess() {
	n.moveToCopy()
	n.disk = n.disk.Clone()
	n.process.kill()
}

func (n *controlNode) powerOff() {
	n.c.network.SetPower(n.address, false)
	n.killProcess()
}

func (n *controlNode) powerOn() {
	n.software.boot()
	n.disk.PowerOn(n.c.newRandom())
	n.c.network.SetPower(n.address, true)
	n.startProcess()
}
