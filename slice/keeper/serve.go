package keeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/cgroup"
)

const (
	// replyTimeout limits how long sending a reply may block on a client that is not reading.
	replyTimeout = 10 * time.Second
	// listPageSize is the number of slices in one list reply. Each entry is well under 1 KiB.
	listPageSize = 200
)

// serve accepts connections until the listener is closed, then waits for requests in flight.
func (k *Keeper) serve(ctx context.Context, ln *net.UnixListener) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		c, err := ln.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // out of descriptors, which is temporary
			k.log.Error("accept", "err", err)
			if retry.Sleep(ctx, 50*time.Millisecond) != nil {
				return
			}
			continue
		}
		wg.Go(func() { k.serveConn(ctx, c) })
	}
}

// serveConn handles the requests on one connection until the client hangs up or ctx is done. It recovers from
// panics, because a keeper crash would kill all slices.
func (k *Keeper) serveConn(ctx context.Context, c *net.UnixConn) {
	defer c.Close()
	defer func() {
		if p := recover(); p != nil {
			k.log.Error("request handler panicked", "panic", p, "stack", string(debug.Stack()))
		}
	}()
	if err := peerAllowed(c); err != nil {
		k.log.Warn("rejected client", "err", err)
		return
	}
	// Unblock the pending read when ctx is done.
	defer context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })()
	for k.serveRequest(ctx, c) {
	}
}

// serveRequest handles one request and reports whether the connection can carry another.
func (k *Keeper) serveRequest(ctx context.Context, c *net.UnixConn) bool {
	b, files, err := readPacket(c)
	if err != nil {
		// A client that abandoned a call may have hung up without reading the reply.
		if !errs.IsAny(err, io.EOF, syscall.ECONNRESET) && ctx.Err() == nil {
			k.log.Warn("cannot read request", "err", err)
		}
		return false
	}
	var req request
	var rep *reply
	var replyFiles []*os.File
	if err = json.Unmarshal(b, &req); err != nil {
		closeAll(files)
		err = errs.E(errs.Invalid, "", "invalid request: %w", err)
	} else {
		rep, replyFiles, err = k.dispatch(ctx, &req, files)
	}
	if err != nil {
		rep = &reply{Error: toWire(err)}
	}
	defer closeAll(replyFiles)
	out, err := json.Marshal(rep)
	if err != nil {
		k.log.Error("cannot encode reply", "err", err)
		return false
	}
	fds, err := rawFDs(replyFiles)
	if err == nil {
		err = c.SetWriteDeadline(time.Now().Add(replyTimeout))
	}
	if err == nil {
		err = writePacket(c, out, fds)
	}
	if err != nil {
		// The client will see EOF and retry. Log the failure anyway, because the request itself was valid.
		k.log.Warn("cannot send reply", "op", req.Op, "err", err)
	}
	return err == nil
}

// dispatch executes a request. It takes ownership of files, and the caller closes the files that it returns.
func (k *Keeper) dispatch(ctx context.Context, req *request, files []*os.File) (*reply, []*os.File, error) {
	if req.Op != opLaunch {
		closeAll(files)
	}
	rep := &reply{}
	switch req.Op {
	case opLaunch:
		s, existing, err := k.launch(ctx, req.Launch, files)
		if err != nil {
			return nil, nil, err
		}
		rep, replyFiles, err := k.attachReply(s)
		if err != nil {
			return nil, nil, err
		}
		rep.Existing = existing
		return rep, replyFiles, nil
	case opList:
		var err error
		rep.Slices, rep.More, err = k.list(ctx, req.ID, req.After)
		return rep, nil, err
	case opAttach:
		return k.attach(ctx, req.ID)
	case opSignal:
		return rep, nil, k.signal(ctx, req.ID, req.Signal)
	case opKill:
		s := k.lookup(req.ID)
		if s == nil {
			return nil, nil, sliceNotFound(req.ID)
		}
		k.kill(s, ReasonKilled, req.Reason)
		return rep, nil, nil
	case opAck:
		return rep, nil, k.ack(ctx, req.ID)
	case opSetDeadline:
		t, err := k.renewLease(req.Deadline)
		if err != nil {
			return nil, nil, errs.E(errs.Internal, "", "%w", err)
		}
		rep.Deadline = t
		return rep, nil, nil
	case opThaw:
		return rep, nil, k.thaw(req.IDs)
	case opSetHerd:
		return rep, nil, k.setHerd(req.Herd, req.Limits)
	case opSetCPU:
		return rep, nil, k.setCPU(ctx, req.ID, req.Limits)
	case opCapabilities:
		policies, err := fence.HonorsPolicies(k.cfg.WatchdogLock)
		if err != nil {
			k.log.Warn("cannot determine the watchdog's release", "err", err)
		}
		k.mu.Lock()
		n, parked := len(k.slices), k.countParked()
		k.mu.Unlock()
		rep.Capabilities = &Capabilities{NotEnforced: k.currentGaps(), Boot: k.instanceID, Slices: n, Parked: parked, Deadline: k.deadman.deadline(), Policies: policies}
		rep.Capabilities.Unconfined = k.tree != nil && k.tree.Enforces("cpu") && !k.tree.Enforces("cpuset")
		return rep, nil, nil
	}
	return nil, nil, errs.E(errs.Unimplemented, "", "unknown operation %q", req.Op)
}

// list returns the slice with the given ID. If id is empty, it returns one page of the slices whose ID is greater
// than afterID. Slices that are still being launched are omitted.
func (k *Keeper) list(ctx context.Context, id, afterID string) ([]Slice, bool, error) {
	var found []*slice
	if id != "" {
		s, err := k.findLaunched(ctx, id)
		if err != nil {
			return nil, false, err
		}
		found = append(found, s)
	} else {
		for _, s := range k.allSlices() {
			if s.spec.ID > afterID {
				found = append(found, s)
			}
		}
	}
	if err := k.awaitReaped(ctx, found...); err != nil {
		return nil, false, err
	}
	slices.SortFunc(found, func(a, b *slice) int { return cmp.Compare(a.spec.ID, b.spec.ID) })
	var out []Slice
	for _, s := range found {
		k.mu.Lock()
		visible := s.running || s.exit != nil && isClosed(s.built) // false while the launch is in progress or failing
		v := s.view()
		k.mu.Unlock()
		if !visible {
			continue
		}
		if len(out) == listPageSize {
			return out, true, nil
		}
		if v.State == StateRunning {
			v.Usage = s.usage()
		}
		out = append(out, v)
	}
	return out, false, nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// attach duplicates the node's ends of a slice's channel and pipes for an agent.
func (k *Keeper) attach(ctx context.Context, id string) (*reply, []*os.File, error) {
	s, err := k.findLaunched(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	rep, replyFiles, err := k.attachReply(s)
	if err == nil && len(replyFiles) == 0 {
		err = errs.E(errs.NotFound, "", "the slice's channel and logs no longer exist").
			WithHint("acknowledge the slice; it was lost with a previous keeper")
	}
	return rep, replyFiles, err
}

// attachReply duplicates the descriptors that an agent needs to serve a slice. It returns no descriptors if the
// slice was lost when a previous keeper died.
func (k *Keeper) attachReply(s *slice) (*reply, []*os.File, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.channel == nil {
		return &reply{PID: s.pid}, nil, nil
	}
	replyFiles, err := dupFiles(s.channel, s.stdout, s.stderr, s.pidfd)
	return &reply{PID: s.pid, PidFD: s.pidfd != nil}, replyFiles, err
}

// dupFiles duplicates the non-nil files, so that the copies stay valid if another goroutine closes the originals.
func dupFiles(files ...*os.File) ([]*os.File, error) {
	var out []*os.File
	for _, f := range files {
		if f == nil {
			continue
		}
		n, err := dupFile(f)
		if err != nil {
			closeAll(out)
			return nil, errs.E(errs.Internal, "", "%w", err)
		}
		out = append(out, n)
	}
	return out, nil
}

func (k *Keeper) setCPU(ctx context.Context, id string, l *Limits) error {
	if l == nil || l.MilliCPU <= 0 {
		return invalid("limits.milli_cpu", "must be positive")
	}
	s, err := k.findLaunched(ctx, id)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.exit != nil || s.group == nil {
		return nil // the slice has exited, or there are no cgroups, which Capabilities reports
	}
	return errs.Classify(errs.Internal, "", s.group.SetCPU(max(l.MilliCPU, s.spec.Limits.MilliCPU)))
}

func (k *Keeper) setHerd(herd string, l *Limits) error {
	if !validName(herd) {
		return invalid("herd", "invalid herd name %q", herd)
	}
	if l == nil || l.MilliCPU < 0 || l.Memory < 0 || l.Pids < 0 {
		return invalid("limits", "limits are required and must not be negative")
	}
	if k.tree == nil {
		return nil // there are no cgroups, which Capabilities reports
	}
	err := k.tree.SetHerd(herd, cgroup.Limits{MilliCPU: l.MilliCPU, Memory: l.Memory, Pids: l.Pids})
	return errs.Classify(errs.Internal, "", err)
}
