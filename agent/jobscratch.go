package agent

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/slice/volume"
)

// scratchWait is how long a job waits for room. The kernel frees the scratch disk of an ended job a moment after its end.
const scratchWait = 30 * time.Second

// scratchCapacity returns how many bytes of scratch disks all jobs of the node can have together, the running ones included.
func (a *Agent) scratchCapacity() (int64, error) {
	s, err := spaceOf(a.cfg.Dir)
	room := s.above()
	for _, t := range a.jobs() {
		t.mu.Lock()
		if t.status.GetPhase() == "running" {
			room += t.scratchSize
		}
		t.mu.Unlock()
	}
	return max(0, room-room/16), err // the rest is for the tables of their file systems
}

func (t *batchJob) scratchDisk(ctx context.Context, size int64, owner volume.User) (*os.File, error) {
	waiting, cancel := context.WithTimeout(ctx, t.a.scaled(scratchWait))
	defer cancel()
	for b := newBackoff(10*time.Millisecond, time.Second); ; {
		err := t.a.roots.room(volume.ScratchBytes(size))
		if err == nil {
			break
		}
		if !errors.Is(err, errs.Exhausted) || b.wait(waiting) != nil {
			return nil, err
		}
	}
	disk, err := os.OpenFile(t.dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	defer disk.Close()
	return volume.Scratch(ctx, disk, size, owner)
}
