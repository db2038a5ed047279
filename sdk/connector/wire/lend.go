package wire

import (
	"io"
	"os"
	"syscall"
	"unsafe"
)

// lender passes full frames into a pipe by vmsplice(2), which lends the pages instead of allocating new ones and copying.
//
// A lent frame must not change until the reader has taken it. The lender uses it again only after the pipe has accepted
// more than its capacity of later frames.
type lender struct {
	pipe *os.File
	lent [][]byte // oldest first
	keep int
}

// newLender returns nil if w is not a pipe.
func newLender(w io.Writer) *lender {
	f, ok := w.(*os.File)
	if !ok {
		return nil
	}
	size, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_GETPIPE_SZ, 0)
	if errno != 0 {
		return nil
	}
	return &lender{pipe: f, keep: int(size)/MaxFrame + 1}
}

// send writes a full frame, and returns the buffer for the next one.
func (l *lender) send(frame []byte) ([]byte, error) {
	for rest := frame; len(rest) > 0; {
		v := syscall.Iovec{Base: &rest[0]}
		v.SetLen(len(rest))
		n, _, errno := syscall.Syscall6(syscall.SYS_VMSPLICE, l.pipe.Fd(), uintptr(unsafe.Pointer(&v)), 1, 0, 0, 0)
		if errno != 0 { // a slice may not make the call; write reports any other fault
			if _, err := l.pipe.Write(rest); err != nil {
				return frame, err
			}
			break
		}
		rest = rest[n:]
	}
	if l.lent = append(l.lent, frame); len(l.lent) <= l.keep {
		return newFrame(), nil
	}
	next := l.lent[0]
	l.lent = l.lent[1:]
	return next, nil
}
