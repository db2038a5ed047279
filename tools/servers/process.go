// Package servers starts the real servers that connector tests and examples talk to.
//
// Each server listens on a free port of 127.0.0.1, keeps its data in its owner's temporary directory, and stops when
// the owner ends. Servers that are already running on the machine are never used. `make setup` installs the server
// software.
package servers

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/freeport"
)

// process is a running server process.
type process struct {
	cmd  *exec.Cmd
	log  *logTail
	done chan struct{} // closed when the process has exited
	err  error         // exit error; valid after done is closed
}

// start starts cmd and waits until it accepts connections at address. The process runs until the test ends.
func start(t Owner, address string, cmd *exec.Cmd, stop syscall.Signal) *process {
	t.Helper()
	p := launch(t, cmd, stop)
	p.await(t, address)
	return p
}

// launch is like start, but does not wait.
func launch(t Owner, cmd *exec.Cmd, stop syscall.Signal) *process {
	t.Helper()
	p := &process{cmd: cmd, log: &logTail{}, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = p.log, p.log
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = stop
	if err := cmd.Start(); err != nil {
		t.Fatalf("start %s: %v; run `make setup` to install it", cmd.Path, err)
	}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	t.Cleanup(func() {
		p.stop(t, stop)
		if t.Failed() {
			t.Logf("last log lines of %s:\n%s", filepath.Base(cmd.Path), p.log)
		}
	})
	return p
}

// await waits until the server accepts connections at address.
func (p *process) await(t Owner, address string) {
	t.Helper()
	const timeout = time.Minute // servers start slowly on a busy machine
	for deadline := time.Now().Add(timeout); ; {
		err := p.checkListening(address)
		if err == nil {
			return
		}
		select {
		case <-p.done:
			t.Fatalf("%s exited: %v", p.cmd.Path, p.err)
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s is not listening on %s after %s: %v", p.cmd.Path, address, timeout, err)
		}
	}
}

// checkListening returns nil if the server is listening on address, which is HOST:PORT for TCP or udp:127.0.0.1:PORT
// for UDP.
func (p *process) checkListening(address string) error {
	if address, udp := strings.CutPrefix(address, "udp:"); udp {
		// /proc/net would show our main thread's namespace, which another test may have changed.
		sockets, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/udp", p.cmd.Process.Pid))
		if err == nil && !bytes.Contains(sockets, fmt.Appendf(nil, ": 0100007F:%04X ", netip.MustParseAddrPort(address).Port())) {
			return syscall.ECONNREFUSED
		}
		return err
	}
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	return c.Close()
}

// stop signals the server and waits for it to exit.
func (p *process) stop(t Owner, stop syscall.Signal) {
	t.Helper()
	select {
	case <-p.done:
		return
	default:
	}
	if err := p.cmd.Process.Signal(stop); err != nil {
		t.Logf("stop %s: %v", p.cmd.Path, err)
	}
	<-p.done
}

func (p *process) signal(t Owner, s syscall.Signal) {
	t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		t.Fatalf("send %s to %s: %v", s, p.cmd.Path, err)
	}
}

// freeAddress returns an unused loopback address. It avoids ephemeral ports, because the kernel could reassign one
// before the server listens or while it restarts.
func freeAddress(t Owner) string {
	t.Helper()
	address, err := freeport.Loopback()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// binaryPath returns the path of a binary that `make setup` builds.
func binaryPath(t Owner, name string) string {
	t.Helper()
	return installedPath(t, filepath.Join("build", "bin", name))
}

// installedPath returns the absolute path of a file or directory that `make setup` creates. path is relative to the
// repository root.
func installedPath(t Owner, path string) string {
	t.Helper()
	dir, err := os.Getwd()
	for err == nil {
		full := filepath.Join(dir, path)
		if _, err := os.Stat(full); err == nil {
			return full
		}
		if dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}
	t.Fatalf("%s is missing; run `make setup` to install it", path)
	return ""
}

// logTail keeps the last bytes of a log.
type logTail struct {
	mu  sync.Mutex
	buf []byte
}

const tailSize = 8 << 10

// Write implements io.Writer.
func (l *logTail) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buf = append(l.buf, p...)
	if excess := len(l.buf) - tailSize; excess > 0 {
		l.buf = append(l.buf[:0], l.buf[excess:]...)
	}
	return len(p), nil
}

// String returns the last lines.
func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := bytes.Split(bytes.TrimSpace(l.buf), []byte("\n"))
	if n := len(lines) - 20; n > 0 {
		lines = lines[n:]
	}
	return string(bytes.Join(lines, []byte("\n")))
}

// environment returns this process's environment plus extra. It omits the AWS, PostgreSQL and MySQL variables, which
// could point a process at the user's own servers.
func environment(extra ...string) []string {
	var out []string
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "AWS_") && !strings.HasPrefix(v, "PG") && !strings.HasPrefix(v, "MYSQL_") {
			out = append(out, v)
		}
	}
	return append(out, extra...)
}

func port(address string) string {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		panic(fmt.Sprintf("%s: %v", address, err)) // addresses from freeAddress are always valid
	}
	return port
}
