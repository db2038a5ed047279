// Package servers starts the real servers that tests of connectors and examples talk to.
//
// Each server listens on a free port of 127.0.0.1, keeps its data in a folder of its owner, and ends with
// the owner. Nothing that already runs on the machine is used. `make setup` installs them.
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

// process is a server that runs.
type process struct {
	cmd  *exec.Cmd
	log  *tail
	done chan struct{} // closed when it has ended
	err  error         // how it ended; to be read after done
}

// start runs cmd until the test ends, and waits until it accepts connections at address.
func start(t Owner, address string, cmd *exec.Cmd, stop syscall.Signal) *process {
	t.Helper()
	p := &process{cmd: cmd, log: &tail{}, done: make(chan struct{})}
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
		p.end(t, stop)
		if t.Failed() {
			t.Logf("the last lines of %s:\n%s", filepath.Base(cmd.Path), p.log)
		}
	})
	p.await(t, address)
	return p
}

// await waits until the server accepts connections at address.
func (p *process) await(t Owner, address string) {
	t.Helper()
	const patience = time.Minute // a busy machine starts servers slowly
	for deadline := time.Now().Add(patience); ; {
		err := p.listens(address)
		if err == nil {
			return
		}
		select {
		case <-p.done:
			t.Fatalf("%s ended: %v", p.cmd.Path, p.err)
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s does not listen at %s after %s: %v", p.cmd.Path, address, patience, err)
		}
	}
}

// listens takes HOST:PORT for TCP, or udp:127.0.0.1:PORT.
func (p *process) listens(address string) error {
	if address, udp := strings.CutPrefix(address, "udp:"); udp {
		// /proc/net is that of our first thread, which another test may have left in a namespace.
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

// end stops the server and waits until it has ended.
func (p *process) end(t Owner, stop syscall.Signal) {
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

// freeAddress returns an address of this machine that nobody listens at. A port that the kernel chooses could go to another
// test's server or to an outgoing connection before our server listens, or while it restarts.
func freeAddress(t Owner) string {
	t.Helper()
	address, err := freeport.Loopback()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// built returns a program that `make setup` builds.
func built(t Owner, name string) string {
	t.Helper()
	return installed(t, filepath.Join("build", "bin", name))
}

// installed returns where a file or folder is that `make setup` makes; path begins at the project's folder.
func installed(t Owner, path string) string {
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

// tail keeps the end of a log.
type tail struct {
	mu  sync.Mutex
	buf []byte
}

const tailSize = 8 << 10

// Write implements io.Writer.
func (l *tail) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buf = append(l.buf, p...)
	if over := len(l.buf) - tailSize; over > 0 {
		l.buf = append(l.buf[:0], l.buf[over:]...)
	}
	return len(p), nil
}

// String returns the last lines.
func (l *tail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := bytes.Split(bytes.TrimSpace(l.buf), []byte("\n"))
	if n := len(lines) - 20; n > 0 {
		lines = lines[n:]
	}
	return string(bytes.Join(lines, []byte("\n")))
}

// environment is this process's without what would tell a server or a client where others are.
func environment(add ...string) []string {
	var out []string
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "AWS_") && !strings.HasPrefix(v, "PG") && !strings.HasPrefix(v, "MYSQL_") {
			out = append(out, v)
		}
	}
	return append(out, add...)
}

func port(address string) string {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		panic(fmt.Sprintf("%s: %v", address, err)) // it is freeAddress's
	}
	return port
}
