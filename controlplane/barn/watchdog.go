package barn

import (
	"context"
	"time"

	"github.com/runink/runink/internal/diskspace"
	"github.com/runink/runink/internal/errs"
)

// watchDisk checks every 100 ms whether a log write is hung, until ctx is cancelled. It must not access the disk, or
// it would hang too.
func (b *Barn) watchDisk(ctx context.Context) {
	tick := time.NewTicker(hangCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if hung := b.store.writeDuration() > b.diskTimeout; hung != b.acks.hung.Load() {
			b.acks.hung.Store(hung)
			if hung {
				b.log.Error("disk is not responding; giving up leadership", "waited", b.store.writeDuration())
			} else {
				b.log.Warn("disk is responding again")
			}
			select {
			case b.leader.diskHung <- hung:
			case <-b.health.failed:
			case <-ctx.Done():
				return
			}
		}
	}
}

// watchFreeSpace checks the free disk space every second, until ctx is cancelled.
func (b *Barn) watchFreeSpace(ctx context.Context) {
	tick := time.NewTicker(freeSpaceInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			b.refreshFreeSpace()
		case <-ctx.Done():
			return
		}
	}
}

func (b *Barn) refreshFreeSpace() {
	b.freeSpaceMu.Lock()
	defer b.freeSpaceMu.Unlock()
	free, total, err := b.disk.free(b.dir)
	if err != nil {
		b.log.Warn("cannot determine free disk space", "err", err)
		return
	}
	b.diskBytes.Store(total)
	b.freeBytes.Store(b.adjustBallast(free))
}

// Reserve returns the number of bytes that other users of the disk must leave free. It includes space for the next
// snapshot, because the log cannot be truncated without a snapshot.
func (b *Barn) Reserve() uint64 { return b.reserve + b.snaps.nextSize() }

type essentialKey struct{}

// Essential returns a context under which every command counts as Command.Essential.
func Essential(ctx context.Context) context.Context {
	return context.WithValue(ctx, essentialKey{}, true)
}

// checkFreeSpace rejects a command before the disk is completely full. A failed log append would stop the replica,
// and a stopped replica cannot process the commands that delete data.
func (b *Barn) checkFreeSpace(c *Command) error {
	// Another writer can take the space of the ballast too, but not that of the log. The tables can wait.
	if c.Essential && b.store.preallocated() > MaxEntry+len(c.Payload) {
		return nil
	}
	need := b.Reserve()
	if c.Essential {
		need /= 4 // half of the space that deleting the ballast frees; see adjustBallast
	}
	return b.requireFreeSpace(need)
}

func (b *Barn) requireFreeSpace(need uint64) error {
	if b.freeBytes.Load() < need {
		b.refreshFreeSpace() // space may have been freed since the last check
	}
	if free := b.freeBytes.Load(); free < need {
		return errs.E(errs.Exhausted, "propose", "the disk of control node %s has %d MiB free, but needs %d MiB", b.id, free>>20, need>>20).
			WithField("disk").WithHint("delete runs or artifacts, or give the control nodes larger disks")
	}
	return nil
}

// DiskHealth describes this replica's disk.
type DiskHealth struct {
	Free, Size             uint64
	NearlyFull, Slow, Hung bool
}

// DiskHealth does not access the disk.
func (b *Barn) DiskHealth() DiskHealth {
	free := b.freeBytes.Load()
	median, _ := b.store.appendTimes() // A single slow append is not worth an election or an alert.
	return DiskHealth{Free: free, Size: b.diskBytes.Load(), NearlyFull: b.isNearlyFull(free), Slow: b.isSlow(median), Hung: b.acks.hung.Load()}
}

// IsLow reports whether the disk needs attention soon.
func (d DiskHealth) IsLow() bool { return d.NearlyFull || diskspace.IsLow(d.Free, d.Size) }
