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

// Setting up a sandbox takes longer than starting a small program. When launches of one shape follow each other, as the
// elements of an array do, the keeper sets up the next sandbox ahead, in its final cgroup and namespaces. That moves
// the cost out of the launch and saves none of it. Each sandbox is used once.

// ParkFor is a node's Config.ParkFor. It also bounds how old a job's view of the host's mounts can be at its start.
const ParkFor = 10 * time.Second

// maxParked is far below the threads of a sandbox.Launcher, because each parked sandbox holds one.
const maxParked = 8

// headStart keeps the set-up of the next sandbox from slowing the start of the last slice (make bench, launch). It is
// 5 ms on a node, and grows with the time scale of an emulated one.
func (k *Keeper) headStart() time.Duration { return min(k.cfg.ParkFor/2000, time.Second) }

// shape is all that the set-up of a sandbox depends on. The zero value belongs to launches that cannot be set up ahead.
type shape struct {
	herd, slice, host string
	kind              sandbox.Kind
	limits            Limits
	bundle            string
	device, inode     uint64 // of the bundle, which the agent may have removed and unpacked again
}

// parked is a sandbox that no launch has taken. Its goroutine removes it when ctx ends.
type parked struct {
	ctx  context.Context
	drop context.CancelFunc
	base int

	// Set under Keeper.mu when the set-up is complete.
	group   *cgroup.Group
	process *sandbox.Process
	ends    streams
	record  blank
}

// shapeOf leaves out launches that bring their own network, GPUs, secrets or mounts.
func (k *Keeper) shapeOf(l *LaunchSpec, files int) shape {
	if k.cfg.ParkFor == 0 || !k.ownUsers || l.Net != nil || l.GPUs != nil || len(l.Secrets) > 0 || files > sandbox.MaxResumeFiles {
		return shape{}
	}
	if h := l.Host; h != nil && (h.Own || h.Root != 0 || slices.ContainsFunc(h.Mounts, func(m sandbox.Mount) bool { return m.FD != 0 })) {
		return shape{}
	}
	var st unix.Stat_t
	host, err := json.Marshal(l.Host)
	if err != nil || unix.Stat(l.Bundle, &st) != nil {
		return shape{} // the launch reports it
	}
	return shape{l.Herd, l.Slice, string(host), l.Kind, l.Limits, l.Bundle, st.Dev, st.Ino}
}

// unpark gives a slice the parked sandbox of its shape, with its users and cgroup. It returns nil if none is ready.
// The caller drops it when the slice has started, because that wakes its goroutine.
func (k *Keeper) unpark(s *slice, of shape) *parked {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.parked[of]
	if p == nil || p.process == nil {
		return nil
	}
	if p.ctx.Err() != nil || p.process.Ended() {
		p.drop()
		return nil
	}
	delete(k.parked, of)
	k.ids.put(s.base, sandbox.IDs)
	s.base, s.uid, s.group = p.base, p.base+1, p.group
	return p
}

// parkNext notes a launch, and begins the set-up for the next one if its shape was launched shortly before. The caller
// locks, so that a fence either finds the sandbox or prevents it.
func (k *Keeper) parkNext(of shape, last *slice) {
	if of == (shape{}) {
		return
	}
	now := time.Now()
	repeated := now.Sub(k.recent[of]) < k.cfg.ParkFor
	if !repeated {
		maps.DeleteFunc(k.recent, func(_ shape, at time.Time) bool { return now.Sub(at) >= k.cfg.ParkFor })
	}
	k.recent[of] = now
	if !repeated || k.parked[of] != nil || len(k.parked) >= maxParked || k.fencing || k.deadman.passed() {
		return
	}
	base, ok := k.ids.take(sandbox.IDs)
	if !ok {
		return
	}
	p := &parked{base: base}
	p.ctx, p.drop = context.WithTimeout(context.Background(), k.cfg.ParkFor)
	k.parked[of] = p
	k.watchers.Go(func() {
		if err := k.keepParked(of, p, last); err != nil {
			k.log.Warn("a parked sandbox was not removed", "err", err)
		}
	})
}

// keepParked sets a sandbox up, and removes it unless a launch takes it in time.
func (k *Keeper) keepParked(of shape, p *parked, last *slice) error {
	defer p.drop()
	select {
	case <-time.After(k.headStart()):
	case <-last.done:
	}
	spec := &last.spec
	var process *sandbox.Process
	name := "parked@" + strconv.Itoa(p.base)
	group, err := k.newGroup(spec, name)
	if err = cmp.Or(err, p.ctx.Err()); err == nil {
		box := k.sandboxOf(spec, p.base)
		box.Parked = true
		if process, err = k.clone(box, group); err == nil {
			err = process.Park(p.ctx)
		}
	}
	var ends streams
	if err == nil {
		ends, err = newStreams()
	}
	var record blank
	if err == nil {
		record, err = k.records.blank(name)
	}
	if err == nil {
		k.mu.Lock()
		p.group, p.process, p.ends, p.record = group, process, ends, record
		k.mu.Unlock()
		<-p.ctx.Done()
	} else if p.ctx.Err() == nil {
		k.log.Warn("a sandbox was not set up ahead", "err", err)
	}

	k.mu.Lock()
	taken := k.parked[of] != p
	if !taken {
		delete(k.parked, of)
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
		k.ids.put(p.base, sandbox.IDs)
	}
	return err
}

// dropParked has all parked sandboxes removed, and does not wait for that.
func (k *Keeper) dropParked() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.parked {
		p.drop()
	}
}

// countParked counts the sandboxes that are ready. The caller locks.
func (k *Keeper) countParked() (n int) {
	for _, p := range k.parked {
		if p.process != nil {
			n++
		}
	}
	return n
}
