package slicechan

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// SliceURI is the identity in a slice certificate: it authenticates edges only.
func SliceURI(run, slice string, epoch uint64) string {
	return "runink://slice/" + run + "/" + slice + "/" + strconv.FormatUint(epoch, 10)
}

// Conn is one end of the channel. One goroutine may send while another receives.
type Conn struct {
	f   *os.File
	mu  sync.Mutex // serializes senders
	buf []byte
}

// NewConn takes over f, one end of a SOCK_SEQPACKET socketpair.
func NewConn(f *os.File) *Conn { return &Conn{f: f} }

// Pair makes a connected pair of close-on-exec descriptors.
func Pair() (a, b *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("slice channel: %w", err)
	}
	return os.NewFile(uintptr(fds[0]), "slicechan"), os.NewFile(uintptr(fds[1]), "slicechan"), nil
}

// Close closes this end.
func (c *Conn) Close() error { return c.f.Close() }

// Send writes one message as one packet. It blocks while the peer's queue is full.
func (c *Conn) Send(v any) error { return c.SendFile(v, nil) }

// SendFile is Send with a copy of a descriptor, unless f is nil.
func (c *Conn) SendFile(v any, f *os.File) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(b) > MaxPacket {
		return fmt.Errorf("slice channel: message of %d bytes exceeds %d", len(b), MaxPacket)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if f == nil {
		_, err = c.f.Write(b)
		return err
	}
	return c.call(syscall.RawConn.Write, "write", func(fd int) error {
		return unix.Sendmsg(fd, b, unix.UnixRights(int(f.Fd())), nil, unix.MSG_NOSIGNAL)
	})
}

// call repeats a system call on the socket until it does not have to wait.
func (c *Conn) call(when func(syscall.RawConn, func(uintptr) bool) error, op string, do func(fd int) error) error {
	raw, err := c.f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = when(raw, func(fd uintptr) bool {
		for {
			if failed = do(int(fd)); !errors.Is(failed, unix.EINTR) {
				return !errors.Is(failed, unix.EAGAIN)
			}
		}
	})
	if err == nil && failed != nil {
		err = &os.PathError{Op: op, Path: c.f.Name(), Err: failed}
	}
	return err
}

// Recv reads one message into v. io.EOF means the peer's last copy was closed.
func (c *Conn) Recv(v any) error { return c.recv(v, c.f.Read) }

// RecvFile is Recv, and returns the descriptor that came with the message, or nil.
func (c *Conn) RecvFile(v any) (f *os.File, err error) {
	err = c.recv(v, func(p []byte) (n int, err error) {
		control, got := make([]byte, unix.CmsgSpace(4)), 0
		if err := c.call(syscall.RawConn.Read, "read", func(fd int) (err error) {
			n, got, _, _, err = unix.Recvmsg(fd, p, control, unix.MSG_CMSG_CLOEXEC)
			return err
		}); err != nil || got == 0 {
			return n, err
		}
		head, data, _, err := unix.ParseOneSocketControlMessage(control[:got])
		if err != nil {
			return n, err
		}
		fds, err := unix.ParseUnixRights(&unix.SocketControlMessage{Header: head, Data: data})
		if len(fds) > 0 {
			f = os.NewFile(uintptr(fds[0]), "checkpoint")
		}
		return n, err
	})
	return f, err
}

func (c *Conn) recv(v any, read func([]byte) (int, error)) error {
	size, err := c.next()
	switch {
	case err != nil:
		return err
	case size > MaxPacket:
		if _, err := c.f.Read(make([]byte, 1)); err != nil { // which takes all of it away
			return err
		}
		return fmt.Errorf("slice channel: packet exceeds %d bytes", MaxPacket)
	case len(c.buf) < size+1:
		c.buf = make([]byte, size+1) // one more: a read into nothing says nothing
	}
	n, err := read(c.buf)
	switch {
	case errors.Is(err, io.EOF), err == nil && n == 0:
		return io.EOF
	case err != nil:
		return err
	}
	if err := json.Unmarshal(c.buf[:n], v); err != nil {
		return fmt.Errorf("slice channel: %w", err)
	}
	return nil
}

// next waits for a packet and returns its size, 0 at the end. Messages are small, and a node
// has a channel for each slice: to keep room for the largest in each costs more than to ask.
func (c *Conn) next() (size int, err error) {
	err = c.call(syscall.RawConn.Read, "read", func(fd int) (err error) {
		size, _, err = unix.Recvfrom(fd, nil, unix.MSG_PEEK|unix.MSG_TRUNC)
		return err
	})
	return size, err
}

// NewAgentID returns a random id for Hello.
func NewAgentID() string { return rand.Text()[:12] }
