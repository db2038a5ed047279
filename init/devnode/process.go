package devnode

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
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

// Listener is a TCP listener on the host's loopback interface, which the dev node inherits.
type Listener struct {
	file    *os.File
	Address string // host:port
}

// Listen listens on a free port.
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

// Close releases the port, unless a dev node has inherited it.
func (l *Listener) Close() error { return l.file.Close() }

// Process is the foreground process's handle on a dev node.
type Process struct {
	// Fingerprint receives the fingerprint of the node's key, if the node is not yet part of a cluster.
	Fingerprint <-chan string
	// Damage receives a description of damage that the node cannot repair by itself.
	Damage <-chan string
	// Ready is closed when the node is ready.
	Ready <-chan struct{}
	// Exited is closed after the dev node's init process has been reaped.
	Exited <-chan struct{}

	cmd      *exec.Cmd
	lifeline *os.File
	cgroup   string

	// These fields are valid once Exited is closed.
	failure, leftovers string
	exitErr            error
}

// cgroupName derives the name of a dev node's cgroup from the node's directory. If a dev node is killed and leaves
// its cgroup behind, the next dev node in the same directory can therefore find the cgroup, empty it and remove it.
func cgroupName(dir string) string {
	sum := sha256.Sum256([]byte(dir))
	return "runink-dev-" + hex.EncodeToString(sum[:6])
}

// Start starts the dev node's init process in new namespaces. lock is the file that holds the lock on cfg.Dir. The
// caller must always call Stop.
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
	logf, err := os.Create(filepath.Join(cfg.Dir, logDir, "tree.log"))
	if err != nil {
		w.Close()
		return nil, err
	}
	defer logf.Close()
	cmd := exec.Command("/proc/self/exe", Command, string(arg))
	cmd.Stderr = logf
	relay, relayClient, err := egress.Pair()
	if err != nil {
		w.Close()
		return nil, err
	}
	defer relayClient.Close()
	cmd.ExtraFiles = []*os.File{lifelineFD - 3: r, listenerFD - 3: listener.file, lockFD - 3: lock, relayFD - 3: relayClient}
	cmd.SysProcAttr = namespaces(os.Geteuid(), os.Getegid())
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		w.Close()
		relay.Close()
		return nil, namespaceError(err)
	}
	fingerprint, ready, exited := make(chan string, 1), make(chan struct{}), make(chan struct{})
	damage := make(chan string, 1)
	p := &Process{Fingerprint: fingerprint, Damage: damage, Ready: ready, Exited: exited, cmd: cmd, lifeline: w, cgroup: cgroupName(cfg.Dir)}
	go func() {
		defer close(exited)
		var relayed sync.WaitGroup
		relayed.Go(func() { egress.ServeRelay(context.Background(), relay) }) // runs until the dev node exits
		defer relayed.Wait()
		dec := json.NewDecoder(out)
		for {
			var e event
			if dec.Decode(&e) != nil {
				break // the process is exiting, and Wait reports why
			}
			switch {
			case e.Fingerprint != "":
				fingerprint <- e.Fingerprint
			case e.Damage != "":
				damage <- e.Damage
			case e.Ready:
				close(ready)
			case e.Failed != "":
				p.failure = e.Failed
			case e.Left != "":
				p.leftovers = e.Left
			}
		}
		p.exitErr = cmd.Wait()
	}()
	return p, nil
}

// namespaces returns the attributes that start the dev node in new namespaces. The dev node also gets a new session,
// so that Ctrl-C on the terminal does not reach it. The foreground process tells it when to stop instead.
func namespaces(uid, gid int) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC,
	}
	if uid != 0 {
		// Become root in a user namespace that maps only this user. The node can then do everything except give each
		// slice its own user and cgroup.
		a.Cloneflags |= unix.CLONE_NEWUSER
		a.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: uid, Size: 1}}
		a.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: gid, Size: 1}}
	}
	return a
}

// namespaceError adds a hint to an error from creating namespaces.
func namespaceError(err error) error {
	const op = "start the node's processes"
	if !errs.IsAny(err, unix.EPERM, unix.ENOSPC, unix.EACCES) {
		return errs.E(errs.Internal, op, "%w", err)
	}
	e := errs.E(errs.Denied, op, "cannot create namespaces: %w", err)
	if os.Geteuid() == 0 {
		return e.WithHint("root in this container is not allowed to create namespaces; run the command on the host")
	}
	return e.WithHint("use sudo, or allow unprivileged user namespaces: sysctl user.max_user_namespaces > 0, kernel.unprivileged_userns_clone=1 " +
		"on Debian, kernel.apparmor_restrict_unprivileged_userns=0 on Ubuntu")
}

// ExitError returns the reason why the dev node exited unexpectedly. Call it only after Exited is closed.
func (p *Process) ExitError() error {
	const op = "run the node's processes"
	switch {
	case p.failure != "":
		return errs.E(errs.Internal, op, "%s", p.failure)
	case p.exitErr != nil:
		return errs.E(errs.Internal, op, "the processes exited: %w", p.exitErr)
	}
	return errs.E(errs.Internal, op, "the processes exited")
}

// shutdownTimeout limits a graceful shutdown. When it expires, the dev node's init process is killed, which also
// kills all of the dev node's other processes.
const shutdownTimeout = 45 * time.Second

// Stop stops the dev node and returns a description of anything that was left behind.
func (p *Process) Stop() (leftovers []string) {
	_ = p.lifeline.Close() // nothing was written, so no data can be lost
	t := time.NewTimer(shutdownTimeout)
	defer t.Stop()
	select {
	case <-p.Exited:
	case <-t.C:
		leftovers = append(leftovers, "the node did not stop in time and was killed")
		_ = p.cmd.Process.Kill()
		<-p.Exited
	}
	if p.leftovers != "" {
		leftovers = append(leftovers, p.leftovers)
	}
	// The kernel destroys a PID namespace when its init process exits, and the other namespaces when their last
	// process exits. A cgroup must be removed explicitly, and the init process cannot have removed it if it was
	// killed.
	mount, err := cgroupMount()
	if err == nil && mount != "" {
		err = removeCgroup(filepath.Join(mount, p.cgroup))
	}
	if err != nil {
		leftovers = append(leftovers, err.Error())
	}
	return leftovers
}
