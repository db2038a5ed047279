package keeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/cgroup"
	"github.com/runink/runink/slice/sandbox"
)

// launch starts a slice, or finds the one with the same id. It owns files.
func (k *Keeper) launch(ctx context.Context, spec *LaunchSpec, files []*os.File) (*slice, bool, error) {
	defer closeAll(files)
	if spec == nil {
		return nil, false, errs.E(errs.Invalid, "", "no spec")
	}
	if err := spec.validate(len(files)); err != nil {
		return nil, false, err
	}
	s, existing, err := k.reserve(spec)
	if err != nil {
		return nil, false, err
	}
	if existing {
		s, err = k.find(ctx, spec.ID)
		if errors.Is(err, errs.NotFound) {
			err = errs.E(errs.Unavailable, "", "the launch under way failed").WithHint("try again")
		}
		return s, true, err
	}
	defer close(s.built)
	if err := k.build(s, spec, files); err != nil {
		return nil, false, errs.Wrap("build the sandbox", errors.Join(err, k.undo(s)))
	}
	return s, false, nil
}

// reserve enters the slice into the table, so that no other launch of it can begin.
func (k *Keeper) reserve(spec *LaunchSpec) (*slice, bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.slices[spec.ID]; s != nil {
		return s, true, nil
	}
	if k.epochs[attemptOf{spec.Run, spec.Slice}] > spec.Epoch {
		return nil, false, errs.E(errs.Fenced, "", "epoch %d of it is over", spec.Epoch).WithField(FieldEpoch)
	}
	for _, o := range k.slices {
		if o.spec.Run == spec.Run && o.spec.Slice == spec.Slice && o.exit == nil {
			return nil, false, errs.E(errs.Conflict, "", "%s still runs", o.spec.ID).WithHint("kill it first")
		}
		if n := o.spec.Net; n != nil && spec.Net != nil && (n.Address == spec.Net.Address || n.HostIf == spec.Net.HostIf) {
			return nil, false, errs.E(errs.Conflict, "", "%s has address %s, link %s", o.spec.ID, n.Address, n.HostIf).
				WithField("net").WithHint("acknowledge its exit first")
		}
	}
	if k.deadman.passed() {
		return nil, false, errs.E(errs.Fenced, "", "the node's lease has run out, or was never given").
			WithHint("nothing starts until SetDeadline was called with a time to come")
	}
	if k.fencing {
		return nil, false, errs.E(errs.Fenced, "", "the slices of a lease that ran out are still being killed").
			WithHint("try again when they have ended")
	}
	base := 0
	if k.ownUsers {
		var ok bool
		if base, ok = k.ids.take(sandbox.IDs); !ok {
			return nil, false, errs.E(errs.Exhausted, "", "%d slices are held; no uid is free", maxSlices).
				WithHint("acknowledge exits")
		}
	}
	s := &slice{spec: *spec, base: base, uid: base + 1, built: make(chan struct{}), done: make(chan struct{})}
	if base == 0 {
		s.uid = os.Geteuid()
	}
	s.spec.Secrets, s.spec.Spec, s.spec.Env = nil, nil, nil // not kept longer than needed
	k.slices[spec.ID] = s
	k.seen(spec)
	return s, false, nil
}

// maxEpochs bounds the memory of epochs long gone.
const maxEpochs = 1 << 16

// seen notes that a slice has reached an epoch: an older one is over. The caller locks.
func (k *Keeper) seen(spec *LaunchSpec) { k.noOlder(spec, spec.Epoch) }

// noOlder notes the lowest epoch of a slice that may still be launched. The caller locks.
func (k *Keeper) noOlder(spec *LaunchSpec, epoch uint64) {
	a := attemptOf{spec.Run, spec.Slice}
	k.epochs[a] = max(k.epochs[a], epoch)
	if len(k.epochs) <= maxEpochs {
		return
	}
	live := map[attemptOf]bool{}
	for _, s := range k.slices {
		live[attemptOf{s.spec.Run, s.spec.Slice}] = true
	}
	for a := range k.epochs {
		if !live[a] {
			delete(k.epochs, a)
		}
	}
}

// build makes everything a slice needs and executes the bundle in it. What it made before an
// error is in s, for undo.
func (k *Keeper) build(s *slice, spec *LaunchSpec, files []*os.File) (err error) {
	edges, err := k.edgeEnds(s)
	if err != nil {
		return err
	}
	defer closeAll(edges)

	if err := fault.Hit("keeper.launch.before-clone"); err != nil {
		return err
	}
	shape := k.shapeOf(spec, 1+len(files)+len(edges))
	var p *sandbox.Process
	var ends streams
	ahead := k.unpark(s, shape)
	if ahead != nil {
		p, ends = ahead.process, ahead.ends
	} else if ends, err = newStreams(); err != nil {
		return err
	}
	defer closeAll(ends.inner[:])
	s.channel, s.stdout, s.stderr = ends.outer[0], ends.outer[1], ends.outer[2]
	box := k.sandboxOf(spec, s.base)
	box.Args, box.Env, box.Stdout, box.Stderr = spec.Args, spec.Env, ends.inner[1], ends.inner[2]
	box.Files = append(append([]*os.File{ends.inner[0]}, files...), edges...)
	if box.Parked = p != nil; !box.Parked {
		if p, err = k.start(s, spec, box); err != nil {
			return err
		}
	}
	k.mu.Lock()
	s.pid = p.PID
	s.pidfd = os.NewFile(uintptr(p.PidFD), "pidfd")
	s.started, s.startedBoot = time.Now(), Boottime()
	rec := s.record()
	k.mu.Unlock()
	put := k.records.put
	if box.Parked { // All that can wait comes after the start. The watcher replaces the record, so it comes last.
		put = ahead.record.fill
		defer func() {
			ahead.drop()
			err = errors.Join(err, k.records.adopt(ahead.record, spec.ID))
			k.watchers.Go(func() { k.watch(s) })
		}()
	} else {
		k.watchers.Go(func() { k.watch(s) })
	}

	if len(spec.Spec) > 0 {
		if _, err := s.channel.Write(spec.Spec); err != nil {
			p.Abandon()
			return fmt.Errorf("send the slice its spec: %w", err)
		}
	}
	if s.group != nil {
		if err := s.group.Confine(spec.CPUs); err != nil {
			p.Abandon()
			return err
		}
	}
	// Before anything of the bundle runs, so that even a keeper that dies now reports it.
	if err := put(rec); err != nil {
		p.Abandon()
		return fmt.Errorf("record: %w", err)
	}
	if err := fault.Hit("keeper.launch.before-release"); err != nil {
		p.Abandon()
		return err
	}
	k.mu.Lock()
	note := s.note // of a kill that found no process yet
	k.mu.Unlock()
	switch {
	case k.deadman.passed() || note != nil && note.reason == ReasonFenced:
		p.Abandon()
		return errs.E(errs.Fenced, "", "the node's lease ran out during the launch")
	case note != nil:
		p.Abandon()
		return errs.E(errs.Conflict, "", "it was killed during the launch: %s", note.detail)
	}
	if box.Parked {
		err = p.Resume(box, k.cfg.SetupTimeout)
	} else {
		err = p.Release(k.cfg.SetupTimeout)
	}
	if err != nil {
		return err
	}
	k.log.Info("slice starts", "slice", spec.ID, "pid", p.PID, "parked", box.Parked)
	if s.group != nil {
		if err := errors.Join(s.group.Reserve(spec.Limits.MilliCPU), s.group.SetCPU(spec.Limits.MilliCPU)); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	s.running = true
	k.parkNext(shape, s)
	if spec.TimeLimit > 0 && s.exit == nil {
		s.timer = time.AfterFunc(spec.TimeLimit-time.Since(s.started), func() {
			k.kill(s, ReasonTimeLimit, "its time limit of "+spec.TimeLimit.String()+" has passed")
		})
	}
	return nil
}

// sandboxOf describes the sandbox of a launch, without its command and descriptors.
func (k *Keeper) sandboxOf(spec *LaunchSpec, base int) *sandbox.Spec {
	box := &sandbox.Spec{
		Kind: spec.Kind, Host: spec.Host, GPUs: spec.GPUs, Hostname: spec.Slice, ID: base, Bundle: spec.Bundle, Secrets: spec.Secrets,
		TmpBytes: spec.Limits.TmpBytes, FileBytes: spec.Limits.FileBytes, CgroupFD: -1,
	}
	// Where the cgroup counts processes, a limit per user would only hide its refusals.
	if k.tree == nil || !k.tree.Enforces("pids") {
		box.Pids = spec.Limits.Pids
	}
	return box
}

// start makes a slice's network and cgroup, and clones its process.
func (k *Keeper) start(s *slice, spec *LaunchSpec, box *sandbox.Spec) (p *sandbox.Process, err error) {
	// Without a link the clone makes the network namespace, which is faster by half a
	// millisecond: there is nothing in it but loopback.
	if n := spec.Net; n != nil && os.Geteuid() == 0 {
		if s.ns, err = netpol.NewNamespace(netpol.Link{HostIf: n.HostIf, Address: n.Address, Gateway: n.Gateway, Job: n.Job}); err != nil {
			return nil, err
		}
		box.Netns = s.ns.File()
	}
	if s.group, err = k.newGroup(spec, groupName(spec)); err != nil {
		return nil, err
	}
	return k.clone(box, s.group)
}

// newGroup returns nil where there is no cgroup v2.
func (k *Keeper) newGroup(spec *LaunchSpec, name string) (*cgroup.Group, error) {
	if k.tree == nil {
		return nil, nil
	}
	return k.tree.Create(spec.Herd, name, cgroup.Limits{Memory: spec.Limits.Memory, Pids: spec.Limits.Pids})
}

func (k *Keeper) clone(box *sandbox.Spec, group *cgroup.Group) (p *sandbox.Process, err error) {
	if group != nil {
		if box.CgroupFD, err = group.FD(); err != nil {
			return nil, err
		}
		defer unix.Close(box.CgroupFD)
	}
	if p, err = k.launcher.Start(box); err != nil {
		return nil, err
	}
	// When the node as a whole runs out of memory, a slice goes before the node's own.
	if err := sandbox.WriteFile("/proc/"+strconv.Itoa(p.PID)+"/oom_score_adj", "500"); err != nil && !errors.Is(err, os.ErrNotExist) {
		p.Abandon()
		return nil, errors.Join(fmt.Errorf("out-of-memory score: %w", err), p.Destroy())
	}
	return p, nil
}

// groupName is unique per attempt: none of the three parts can hold '~' or '@'.
func groupName(l *LaunchSpec) string {
	return l.Run + "~" + l.Slice + "@" + strconv.FormatUint(l.Epoch, 10)
}

// streams are a slice's channel, standard output and standard error, in that order.
type streams struct {
	outer, inner [3]*os.File // the node's ends, and the slice's
}

func newStreams() (s streams, err error) {
	for i, pair := range []func() (a, b *os.File, err error){slicechan.Pair, logPipe, logPipe} {
		if s.outer[i], s.inner[i], err = pair(); err != nil {
			s.close()
			return streams{}, err
		}
	}
	return s, nil
}

func (s streams) close() { closeAll(append(s.outer[:], s.inner[:]...)) }

// logPipe makes a pipe whose reading end is non-blocking (the agent polls it) and whose
// writing end blocks, as programs expect of their standard output.
func logPipe() (r, w *os.File, err error) {
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC); err != nil {
		return nil, nil, os.NewSyscallError("pipe2", err)
	}
	if err := unix.SetNonblock(fds[0], true); err != nil {
		unix.Close(fds[0])
		unix.Close(fds[1])
		return nil, nil, err
	}
	// Room for what is printed while no agent reads. Refused beyond a limit of the system,
	// and then the usual 64 KiB will do: a full pipe only makes the slice wait.
	_, _ = unix.FcntlInt(uintptr(fds[0]), unix.F_SETPIPE_SZ, logPipeSize)
	return os.NewFile(uintptr(fds[0]), "log"), os.NewFile(uintptr(fds[1]), "log"), nil
}

const logPipeSize = 256 << 10

// undo removes what a failed launch has made. A slice that does not go away stays in the
// table with ReasonFailed, for Ack to try again.
func (k *Keeper) undo(s *slice) error {
	k.mu.Lock()
	cloned := s.pid != 0
	k.mu.Unlock()
	if cloned {
		k.kill(s, ReasonFailed, "the launch failed")
		<-s.done
	} else {
		close(s.done)
	}
	if err := k.cleanup(s); err != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		if s.exit == nil {
			now := time.Now()
			s.exit = &Exit{Code: -1, Started: now, Ended: now}
		}
		s.exit.Reason, s.exit.Detail = ReasonFailed, err.Error()
		return err
	}
	return nil
}

// cleanupTimeout bounds the removal of a dead slice's cgroup.
const cleanupTimeout = 5 * time.Second

// cleanup removes all of a dead slice. Only when everything is verified gone is its uid free
// and its entry forgotten.
func (k *Keeper) cleanup(s *slice) error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	if s.group != nil {
		if err := s.group.WaitEmpty(ctx); err != nil {
			return fmt.Errorf("its cgroup does not become empty: %w", err)
		}
		if err := s.group.Remove(ctx); err != nil {
			return err
		}
	}
	if s.ns != nil {
		if err := s.ns.Close(); err != nil {
			return err
		}
	}
	if err := k.records.remove(s.spec.ID); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	s.release()
	k.dropEdges(s.spec.ID)
	delete(k.slices, s.spec.ID)
	if s.base != 0 {
		k.ids.put(s.base, sandbox.IDs)
	}
	return nil
}
