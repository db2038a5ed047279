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

// launch starts a slice, or returns the existing slice with the same ID. It takes ownership of files.
func (k *Keeper) launch(ctx context.Context, spec *LaunchSpec, files []*os.File) (*slice, bool, error) {
	defer closeAll(files)
	if spec == nil {
		return nil, false, errs.E(errs.Invalid, "", "launch spec is required")
	}
	if err := spec.validate(len(files)); err != nil {
		return nil, false, err
	}
	s, existing, err := k.reserve(spec)
	if err != nil {
		return nil, false, err
	}
	if existing {
		s, err = k.findLaunched(ctx, spec.ID)
		if errors.Is(err, errs.NotFound) {
			err = errs.E(errs.Unavailable, "", "a concurrent launch of the slice failed").WithHint("try again")
		}
		return s, true, err
	}
	defer close(s.built)
	if err := k.build(s, spec, files); err != nil {
		return nil, false, errs.Wrap("build the sandbox", errors.Join(err, k.rollback(s)))
	}
	return s, false, nil
}

// reserve adds the slice to the table, so that no concurrent launch with the same ID can begin.
func (k *Keeper) reserve(spec *LaunchSpec) (*slice, bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.slices[spec.ID]; s != nil {
		return s, true, nil
	}
	if k.minEpochs[sliceKey{spec.Run, spec.Slice}] > spec.Epoch {
		return nil, false, errs.E(errs.Fenced, "", "epoch %d of the slice is stale", spec.Epoch).WithField(FieldEpoch)
	}
	for _, o := range k.slices {
		if o.spec.Run == spec.Run && o.spec.Slice == spec.Slice && o.exit == nil {
			return nil, false, errs.E(errs.Conflict, "", "%s is still running", o.spec.ID).WithHint("kill it first")
		}
		if n := o.spec.Net; n != nil && spec.Net != nil && (n.Address == spec.Net.Address || n.HostIf == spec.Net.HostIf) {
			return nil, false, errs.E(errs.Conflict, "", "%s is already using address %s and link %s", o.spec.ID, n.Address, n.HostIf).
				WithField("net").WithHint("acknowledge its exit first")
		}
	}
	if k.deadman.passed() {
		return nil, false, errs.E(errs.Fenced, "", "the node's lease has expired or was never granted").
			WithHint("call SetDeadline with a future time before launching slices")
	}
	base := 0
	if k.perSliceUIDs {
		var ok bool
		if base, ok = k.ids.take(sandbox.IDs); !ok {
			return nil, false, errs.E(errs.Exhausted, "", "no free uid: the keeper already holds %d slices", maxSlices).
				WithHint("acknowledge the slices that have exited")
		}
	}
	s := &slice{spec: *spec, baseID: base, uid: base + 1, built: make(chan struct{}), done: make(chan struct{})}
	if base == 0 {
		s.uid = os.Geteuid()
	}
	s.spec.Secrets, s.spec.Spec, s.spec.Env = nil, nil, nil // do not keep these in memory longer than needed
	k.slices[spec.ID] = s
	k.recordEpoch(spec)
	return s, false, nil
}

// maxEpochs limits the size of Keeper.minEpochs. When the limit is exceeded, the entries of removed slices are
// dropped.
const maxEpochs = 1 << 16

// recordEpoch records that a slice has reached spec's epoch, which makes older epochs stale. The caller must hold
// k.mu.
func (k *Keeper) recordEpoch(spec *LaunchSpec) { k.raiseMinEpoch(spec, spec.Epoch) }

// raiseMinEpoch raises the lowest epoch at which the slice may still be launched. The caller must hold k.mu.
func (k *Keeper) raiseMinEpoch(spec *LaunchSpec, epoch uint64) {
	key := sliceKey{spec.Run, spec.Slice}
	k.minEpochs[key] = max(k.minEpochs[key], epoch)
	if len(k.minEpochs) <= maxEpochs {
		return
	}
	live := map[sliceKey]bool{}
	for _, s := range k.slices {
		live[sliceKey{s.spec.Run, s.spec.Slice}] = true
	}
	for key := range k.minEpochs {
		if !live[key] {
			delete(k.minEpochs, key)
		}
	}
}

// build creates the slice's sandbox and executes the bundle in it. On error, everything created so far is recorded
// in s so that rollback can remove it.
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
	prebuilt := k.unpark(s, shape)
	if prebuilt != nil {
		p, ends = prebuilt.process, prebuilt.ends
	} else if ends, err = newStreams(); err != nil {
		return err
	}
	defer closeAll(ends.sliceEnds[:])
	s.channel, s.stdout, s.stderr = ends.nodeEnds[0], ends.nodeEnds[1], ends.nodeEnds[2]
	box := k.sandboxSpec(spec, s.baseID)
	box.Args, box.Env, box.Stdout, box.Stderr = spec.Args, spec.Env, ends.sliceEnds[1], ends.sliceEnds[2]
	box.Files = append(append([]*os.File{ends.sliceEnds[0]}, files...), edges...)
	box.Parked = p != nil
	if !box.Parked {
		if p, err = k.start(s, spec, box); err != nil {
			return err
		}
	}
	k.mu.Lock()
	s.pid = p.PID
	s.pidfd = os.NewFile(uintptr(p.PidFD), "pidfd")
	s.started = time.Now()
	rec := s.record()
	k.mu.Unlock()
	put := k.records.put
	if box.Parked { // Defer all work that can wait until the slice is running. Start k.watch last, because it overwrites the record when the slice exits.
		put = prebuilt.record.fill
		defer func() {
			prebuilt.cancel()
			err = errors.Join(err, k.records.adopt(prebuilt.record, spec.ID))
			k.watchers.Go(func() { k.watch(s) })
		}()
	} else {
		k.watchers.Go(func() { k.watch(s) })
	}

	if len(spec.Spec) > 0 {
		if _, err := s.channel.Write(spec.Spec); err != nil {
			p.Abandon()
			return fmt.Errorf("send the spec to the slice: %w", err)
		}
	}
	if s.group != nil {
		if err := errors.Join(s.group.PinCPUs(spec.CPUs), k.deadman.publish(s)); err != nil {
			p.Abandon()
			return err
		}
	}
	// Write the record before the bundle runs, so that the slice is reported even if the keeper dies now.
	if err := put(rec); err != nil {
		p.Abandon()
		return fmt.Errorf("write the slice record: %w", err)
	}
	if err := fault.Hit("keeper.launch.before-release"); err != nil {
		p.Abandon()
		return err
	}
	k.mu.Lock()
	cause := s.killCause // set by a kill that arrived before the process existed
	k.mu.Unlock()
	switch {
	case k.deadman.passed() || cause != nil && cause.reason == ReasonFenced:
		p.Abandon()
		return errs.E(errs.Fenced, "", "the node's lease expired during the launch")
	case cause != nil:
		p.Abandon()
		return errs.E(errs.Conflict, "", "the slice was killed during the launch: %s", cause.detail)
	}
	if box.Parked {
		err = p.Resume(box, k.cfg.SetupTimeout)
	} else {
		err = p.Release(k.cfg.SetupTimeout)
	}
	if err != nil {
		return err
	}
	k.log.Info("slice started", "slice", spec.ID, "pid", p.PID, "parked", box.Parked)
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
		s.timesOut = s.started.Add(spec.TimeLimit)
		s.timer = time.AfterFunc(time.Until(s.timesOut), func() {
			k.kill(s, ReasonTimeLimit, "its time limit of "+spec.TimeLimit.String()+" has passed")
		})
	}
	return nil
}

// sandboxSpec returns the sandbox spec for a launch, without the command and descriptors.
func (k *Keeper) sandboxSpec(spec *LaunchSpec, base int) *sandbox.Spec {
	box := &sandbox.Spec{
		Kind: spec.Kind, Host: spec.Host, GPUs: spec.GPUs, System: spec.System, SystemDirs: spec.SystemDirs,
		Hostname: spec.Slice, ID: base, Bundle: spec.Bundle, Secrets: spec.Secrets,
		TmpBytes: spec.Limits.TmpBytes, FileBytes: spec.Limits.FileBytes, CgroupFD: -1,
	}
	// If the cgroup limits the number of processes, do not also set a per-user limit (RLIMIT_NPROC). The cgroup
	// would not count the forks that the per-user limit denies, so they could not be reported.
	if k.tree == nil || !k.tree.Enforces("pids") {
		box.Pids = spec.Limits.Pids
	}
	return box
}

// start creates a slice's network and cgroup, and clones its process.
func (k *Keeper) start(s *slice, spec *LaunchSpec, box *sandbox.Spec) (p *sandbox.Process, err error) {
	// A slice without a link needs only loopback. In that case clone creates the network namespace, which is half a
	// millisecond faster.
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

// newGroup creates a slice's cgroup. It returns nil if cgroup v2 is unavailable.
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
	// If the whole node runs out of memory, the kernel should kill a slice before the node's own processes.
	if err := sandbox.WriteFile("/proc/"+strconv.Itoa(p.PID)+"/oom_score_adj", "500"); err != nil && !errors.Is(err, os.ErrNotExist) {
		p.Abandon()
		return nil, errors.Join(fmt.Errorf("set the OOM score: %w", err), p.Destroy())
	}
	return p, nil
}

// groupName returns the cgroup name for an attempt. The name is unique, because the run, slice and epoch cannot
// contain '~' or '@'.
func groupName(l *LaunchSpec) string {
	return l.Run + "~" + l.Slice + "@" + strconv.FormatUint(l.Epoch, 10)
}

// streams holds a slice's channel, standard output and standard error, in that order.
type streams struct {
	nodeEnds, sliceEnds [3]*os.File // the node's ends, and the slice's
}

func newStreams() (s streams, err error) {
	for i, pair := range []func() (a, b *os.File, err error){slicechan.Pair, logPipe, logPipe} {
		if s.nodeEnds[i], s.sliceEnds[i], err = pair(); err != nil {
			s.close()
			return streams{}, err
		}
	}
	return s, nil
}

func (s streams) close() { closeAll(append(s.nodeEnds[:], s.sliceEnds[:]...)) }

// logPipe creates a pipe for a slice's output. The read end is non-blocking, because the agent polls it. The write
// end is blocking, as programs expect of standard output.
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
	// Enlarge the buffer to hold output while no agent is reading. This fails above a system limit, and then the
	// default 64 KiB is fine: a full pipe only blocks the slice.
	_, _ = unix.FcntlInt(uintptr(fds[0]), unix.F_SETPIPE_SZ, logPipeSize)
	return os.NewFile(uintptr(fds[0]), "log"), os.NewFile(uintptr(fds[1]), "log"), nil
}

const logPipeSize = 256 << 10

// rollback removes everything that a failed launch created. If that fails, the slice stays in the table with
// ReasonFailed, so that Ack can retry the cleanup.
func (k *Keeper) rollback(s *slice) error {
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

// cleanupTimeout limits how long the removal of a dead slice's cgroup may take.
const cleanupTimeout = 5 * time.Second

// cleanup removes a dead slice's resources. It frees the uid and deletes the table entry only after it has verified
// that everything else was removed.
func (k *Keeper) cleanup(s *slice) error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	if s.group != nil {
		if err := s.group.WaitEmpty(ctx); err != nil {
			return fmt.Errorf("wait for the slice's cgroup to become empty: %w", err)
		}
		if err := errors.Join(s.group.Remove(ctx), k.deadman.withdraw(s)); err != nil {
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
	s.closeStreams()
	k.dropEdges(s.spec.ID)
	delete(k.slices, s.spec.ID)
	if s.baseID != 0 {
		k.ids.put(s.baseID, sandbox.IDs)
	}
	return nil
}
