package egress

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

// Pair makes the two ends of what a slice asks for connections on.
func Pair() (node *net.UnixConn, slice *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	slice = os.NewFile(uintptr(fds[1]), "egress")
	if node, err = conn(fds[0]); err != nil {
		return nil, nil, errors.Join(err, slice.Close())
	}
	return node, slice, nil
}

// Pipe makes the two ends of a connection within this process, for Dialer.Own.
func Pipe() (a, b *net.UnixConn, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	if a, err = conn(fds[0]); err != nil {
		return nil, nil, errors.Join(err, unix.Close(fds[1]))
	}
	if b, err = conn(fds[1]); err != nil {
		return nil, nil, errors.Join(err, a.Close())
	}
	return a, b, nil
}

// conn takes over a descriptor.
func conn(fd int) (*net.UnixConn, error) {
	f := os.NewFile(uintptr(fd), "egress")
	c, err := net.FileConn(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return c.(*net.UnixConn), nil
}

// Serve answers a slice's requests until the slice has ended or ctx ends, and carries the bytes of its
// connections. refused hears of those that were not allowed, perhaps of several at once.
//
// The slice has one end of a Unix socket and not the connection itself: with that it could connect again, to
// any address of the node's network (connect(2), AF_UNSPEC).
func Serve(ctx context.Context, c *net.UnixConn, d *Dialer, refused func(error)) {
	serve(ctx, c, func(request []byte) (*Dialer, string, error) {
		var want connector.Wanted
		err := json.Unmarshal(request, &want)
		return d, want.Address, err
	}, refused)
}

// maxConnections bounds how many connections of a slice are open at one time: each takes two descriptors of the node's
// process.
const maxConnections = 256

// serve is Serve; read says who answers a request, and for which address.
func serve(ctx context.Context, c *net.UnixConn, read func(request []byte) (*Dialer, string, error), refused func(error)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	defer c.Close()
	open := make(chan struct{}, maxConnections)
	buf := make([]byte, 64<<10)
	for {
		request, own, err := connector.Asked(c, buf)
		if err != nil {
			return
		}
		d, address, err := read(request)
		if err != nil {
			own.Close()
			return // no connector says that
		}
		select {
		case open <- struct{}{}:
			wg.Go(func() {
				give(ctx, own, d, address, refused)
				<-open
			})
		default:
			answer(own, errs.E(errs.Exhausted, "connect", "%d connections are open", maxConnections).WithHint("close some of them first"))
			own.Close()
		}
	}
}

// give makes one connection and carries its bytes.
func give(ctx context.Context, own *net.UnixConn, d *Dialer, address string, refused func(error)) {
	defer own.Close()
	out, err := d.Dial(ctx, address)
	if errors.Is(err, errs.Denied) {
		refused(err)
	}
	if !answer(own, err) || err != nil {
		if out != nil {
			out.Close()
		}
		return
	}
	join(ctx, own, out.(duplex))
}

// answerTime is how long a slice has to take an answer. It needs none: nothing was sent there before.
const answerTime = time.Second

// answer tells a slice how its request ended, and reports whether the slice has heard it.
func answer(own *net.UnixConn, err error) bool {
	g := connector.Given{Hint: errs.HintOf(err), Refused: errors.Is(err, errs.Denied)}
	if err != nil {
		g.Error = err.Error()
	}
	return errors.Join(own.SetWriteDeadline(time.Now().Add(answerTime)), g.Answer(own), own.SetWriteDeadline(time.Time{})) == nil
}

// duplex is a connection whose two directions end apart.
type duplex interface {
	net.Conn
	CloseWrite() error
}

// join carries bytes both ways until both sides have ended. The kernel moves them (splice(2)).
func join(ctx context.Context, slice *net.UnixConn, out duplex) {
	defer out.Close()
	defer slice.Close()
	defer context.AfterFunc(ctx, func() { out.Close(); slice.Close() })()
	var wg sync.WaitGroup
	wg.Go(func() {
		_, err := io.Copy(out, slice)
		if err != nil || out.CloseWrite() != nil {
			out.Close()
		}
	})
	wg.Go(func() {
		_, err := io.Copy(slice, out)
		if err != nil || slice.CloseWrite() != nil {
			slice.Close()
		}
	})
	wg.Wait()
}
