package keeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/slice/cgroup"
	"github.com/runink/runink/slice/sandbox"
)

// Setting up a sandbox takes longer than starting a small program. Launches that need identical sandboxes (see
// sandboxShape) often arrive in quick succession, as in a job array. In that case the keeper builds the next sandbox
// in advance and parks it: the sandbox waits, already in its final cgroup and namespaces, until a launch gives it a
// command. Parking takes the setup off the launch's critical path, but does not reduce the total work. Each sandbox
// is used only once.

// ParkFor is the value of Config.ParkFor on a node. A parked sandbox does not see later changes to the host's
// mounts, so ParkFor also limits how out of date a job's mounts can be when the job starts.
const ParkFor = 10 * time.Second

// maxParked is the maximum number of parked sandboxes. It is far below a sandbox.Launcher's thread limit, because
// each parked sandbox occupies a thread.
const maxParked = 8

// parkDelay returns how long to wait before building the next sandbox, so that the setup does not slow the start of
// the slice that was just launched (make bench, launch). The delay is 5 ms on a real node, and grows with the time
// scale on an emulated node.
func (k *Keeper) parkDelay() time.Duration { return min(k.cfg.ParkFor/2000, time.Second) }

// sandboxShape holds every input that the setup of a sandbox depends on. The zero value stands for a launch that
// cannot use a parked sandbox.
type sandboxShape struct {
	herd, slice, host string
	kind              sandbox.Kind
	limits            Limits
	bundle            string
	device, inode     uint64 // identify the bundle directory, because the agent may have removed it and unpacked it again
}

// parkedSandbox is a prebuilt sandbox that is waiting for a launch. Its goroutine removes it when ctx is done.
type parkedSandbox struct {
	ctx    context.Context
	cancel context.CancelFunc
	baseID int

	// These fields are set under Keeper.mu when the setup is complete.
	group   *cgroup.Group
	process *sandbox.Process
	ends    streams
	record  blankRecord
}

// shapeOf returns the shape of a launch. It returns the zero shape for a launch that has its own network, GPUs,
// secrets or mounts.
func (k *Keeper) shapeOf(l *LaunchSpec, files int) sandboxShape {
	if k.cfg.ParkFor == 0 || !k.perSliceUIDs || l.Net != nil || l.GPUs != nil || l.System != "" || len(l.Secrets) > 0 || files > sandbox.MaxResumeFiles {
		return sandboxShape{}
	}
	if h := l.Host; h != nil && (h.Own || h.Root != 0 || slices.ContainsFunc(h.Mounts, func(m sandbox.Mount) bool { return m.FD != 0 })) {
		return sandboxShape{}
	}
	var st unix.Stat_t
	host, err := json.Marshal(l.Host)
	if err != nil || unix.Stat(l.Bundle, &st) != nil {
		return sandboxShape{} // the launch will report the error
	}
	return sandboxShape{l.Herd, l.Slice, string(host), l.Kind, l.Limits, l.Bundle, st.Dev, st.Ino}
}

// unpark assigns the parked sandbox of the given shape to s, together with its uids and cgroup. It returns nil if no
// sandbox is ready. The caller should call the result's cancel function only after the slice has started, because
// cancel wakes the sandbox's goroutine.
func (k *Keeper) unpark(s *slice, shape sandboxShape) *parkedSandbox {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.parked[shape]
	if p == nil || p.process == nil {
		return nil
	}
	if p.ctx.Err() != nil || p.process.Exited() {
		p.cancel()
		return nil
	}
	delete(k.parked, shape)
	k.ids.put(s.baseID, sandbox.IDs)
	s.baseID, s.uid, s.group = p.baseID, p.baseID+1, p.group
	return p
}

// parkNext records a launch and, if the same shape was launched recently, starts building a sandbox for the next
// launch. The caller must hold k.mu. If the deadman fires concurrently, it then either removes the new sandbox or
// prevents it from being built.
func (k *Keeper) parkNext(shape sandboxShape, lastSlice *slice) {
	if shape == (sandboxShape{}) {
		return
	}
	now := time.Now()
	repeated := now.Sub(k.lastLaunch[shape]) < k.cfg.ParkFor
	if !repeated {
		maps.DeleteFunc(k.lastLaunch, func(_ sandboxShape, at time.Time) bool { return now.Sub(at) >= k.cfg.ParkFor })
	}
	k.lastLaunch[shape] = now
	if !repeated || k.parked[shape] != nil || len(k.parked) >= maxParked || k.deadman.passed() {
		return
	}
	base, ok := k.ids.take(sandbox.IDs)
	if !ok {
		return
	}
	p := &parkedSandbox{baseID: base}
	p.ctx, p.cancel = context.WithTimeout(context.Background(), k.cfg.ParkFor)
	k.parked[shape] = p
	k.watchers.Go(func() {
		if err := k.runParked(shape, p, lastSlice); err != nil {
			k.log.Warn("cannot remove parked sandbox", "err", err)
		}
	})
}

// runParked builds a sandbox, and removes it again unless a launch claims it in time.
func (k *Keeper) runParked(shape sandboxShape, p *parkedSandbox, lastSlice *slice) error {
	defer p.cancel()
	select {
	case <-time.After(k.parkDelay()):
	case <-lastSlice.done:
	}
	spec := &lastSlice.spec
	var process *sandbox.Process
	name := "parked@" + strconv.Itoa(p.baseID)
	group, err := k.newGroup(spec, name)
	if err = cmp.Or(err, p.ctx.Err()); err == nil {
		box := k.sandboxSpec(spec, p.baseID)
		box.Parked = true
		if process, err = k.clone(box, group); err == nil {
			err = process.Park(p.ctx)
		}
	}
	var ends streams
	if err == nil {
		ends, err = newStreams()
	}
	var record blankRecord
	if err == nil {
		record, err = k.records.openBlank(name)
	}
	if err == nil {
		k.mu.Lock()
		p.group, p.process, p.ends, p.record = group, process, ends, record
		k.mu.Unlock()
		<-p.ctx.Done()
	} else if p.ctx.Err() == nil {
		k.log.Warn("cannot prebuild sandbox", "err", err)
	}

	k.mu.Lock()
	taken := k.parked[shape] != p
	if !taken {
		delete(k.parked, shape)
	}
	k.mu.Unlock()
	if taken {
		return nil
	}
	ends.close()
	err = record.discard()
	if process != nil {
		process.Abandon()
		err = errors.Join(err, process.Destroy())
	}
	if group != nil {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		err = errors.Join(err, group.Remove(ctx))
	}
	if err == nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.ids.put(p.baseID, sandbox.IDs)
	}
	return err
}

// dropParked starts the removal of all parked sandboxes, without waiting for it.
func (k *Keeper) dropParked() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.parked {
		p.cancel()
	}
}

// countParked returns the number of parked sandboxes that are ready. The caller must hold k.mu.
func (k *Keeper) countParked() (n int) {
	for _, p := range k.parked {
		if p.process != nil {
			n++
		}
	}
	return n
}
