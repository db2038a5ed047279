package devnode

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

// Listener is a TCP port of the host's loopback, to be inherited by the tree.
type Listener struct {
	file    *os.File
	Address string // host:port
}

// Listen takes a free port.
func Listen() (*Listener, error) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	f, err := l.(*net.TCPListener).File()
	if err != nil {
		return nil, err
	}
	return &Listener{file: f, Address: l.Addr().String()}, nil
}

// Close gives the port back, unless a tree has inherited it.
func (l *Listener) Close() error { return l.file.Close() }

// Process is the tree as the foreground process sees it.
type Process struct {
	// Fingerprint gets that of the node's key, if the node belongs to no cluster yet.
	Fingerprint <-chan string
	// Ready is closed when the node is.
	Ready <-chan struct{}
	// Ended is closed once the tree's first process was waited for.
	Ended <-chan struct{}

	cmd      *exec.Cmd
	lifeline *os.File
	cgroup   string

	// Once Ended is closed:
	failed, left string
	exit         error
}

// cgroupName names the tree's cgroup after its folder: one that a killed tree left is then
// found, emptied and removed by the next.
func cgroupName(dir string) string {
	sum := sha256.Sum256([]byte(dir))
	return "runink-dev-" + hex.EncodeToString(sum[:6])
}

// Start starts the tree's first process in namespaces of its own. Lock is a file that cfg.Dir is
// locked by. Call Stop in any case.
func Start(cfg Config, listener *Listener, lock *os.File) (*Process, error) {
	arg, err := json.Marshal(cfg)
	if err != nil {
		return nil, err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	logf, err := os.Create(filepath.Join(cfg.Dir, logFolder, "tree.log"))
	if err != nil {
		w.Close()
		return nil, err
	}
	defer logf.Close()
	cmd := exec.Command("/proc/self/exe", Command, string(arg))
	cmd.Stderr = logf
	relay, asks, err := egress.Pair()
	if err != nil {
		w.Close()
		return nil, err
	}
	defer asks.Close()
	cmd.ExtraFiles = []*os.File{lifelineFD - 3: r, listenerFD - 3: listener.file, lockFD - 3: lock, relayFD - 3: asks}
	cmd.SysProcAttr = namespaces(os.Geteuid(), os.Getegid())
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		w.Close()
		relay.Close()
		return nil, explain(err)
	}
	fingerprint, ready, ended := make(chan string, 1), make(chan struct{}), make(chan struct{})
	p := &Process{Fingerprint: fingerprint, Ready: ready, Ended: ended, cmd: cmd, lifeline: w, cgroup: cgroupName(cfg.Dir)}
	go func() {
		defer close(ended)
		var relayed sync.WaitGroup
		relayed.Go(func() { egress.ServeRelay(context.Background(), relay) }) // to the end of the tree
		defer relayed.Wait()
		dec := json.NewDecoder(out)
		for {
			var e event
			if dec.Decode(&e) != nil {
				break // its end, which Wait explains
			}
			switch {
			case e.Fingerprint != "":
				fingerprint <- e.Fingerprint
			case e.Ready:
				close(ready)
			case e.Failed != "":
				p.failed = e.Failed
			case e.Left != "":
				p.left = e.Left
			}
		}
		p.exit = cmd.Wait()
	}()
	return p, nil
}

// namespaces are the tree's own. A session of its own keeps the terminal's Ctrl-C from it:
// it is told when the foreground process has done with it.
func namespaces(uid, gid int) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC,
	}
	if uid != 0 {
		// Root of a user namespace that holds nobody else: enough for all but users of the
		// slices' own, and cgroups.
		a.Cloneflags |= unix.CLONE_NEWUSER
		a.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: uid, Size: 1}}
		a.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: gid, Size: 1}}
	}
	return a
}

// explain adds what to do to an error of making namespaces.
func explain(err error) error {
	const op = "start the node's processes"
	if !errors.Is(err, unix.EPERM) && !errors.Is(err, unix.ENOSPC) && !errors.Is(err, unix.EACCES) {
		return errs.E(errs.Internal, op, "%w", err)
	}
	e := errs.E(errs.Denied, op, "they need namespaces of their own: %w", err)
	if os.Geteuid() == 0 {
		return e.WithHint("this is root of a container, which may make none: start it on the machine itself")
	}
	return e.WithHint("use sudo, or let plain users make user namespaces: sysctl user.max_user_namespaces > 0, " +
		"kernel.unprivileged_userns_clone=1 on Debian, kernel.apparmor_restrict_unprivileged_userns=0 on Ubuntu")
}

// Why says, once the tree has ended without being told to, for what reason.
func (p *Process) Why() error {
	const op = "run the node's processes"
	switch {
	case p.failed != "":
		return errs.E(errs.Internal, op, "%s", p.failed)
	case p.exit != nil:
		return errs.E(errs.Internal, op, "they ended: %w", p.exit)
	}
	return errs.E(errs.Internal, op, "they ended")
}

// endTimeout bounds an ordered end; killing the tree's first process then ends the rest.
const endTimeout = 45 * time.Second

// Stop ends the tree and lists what is left of it.
func (p *Process) Stop() (left []string) {
	_ = p.lifeline.Close() // nothing was written: nothing can be lost
	t := time.NewTimer(endTimeout)
	defer t.Stop()
	select {
	case <-p.Ended:
	case <-t.C:
		left = append(left, "it did not end by itself and was killed")
		_ = p.cmd.Process.Kill()
		<-p.Ended
	}
	if p.left != "" {
		left = append(left, p.left)
	}
	// The kernel ends a pid namespace with its first process, and what lived in the other
	// namespaces with the last that was in them. A cgroup stays until it is removed, which a
	// first process that was killed has not done.
	mount, err := cgroupMount()
	if err == nil && mount != "" {
		err = removeCgroup(filepath.Join(mount, p.cgroup))
	}
	if err != nil {
		left = append(left, err.Error())
	}
	return left
}
