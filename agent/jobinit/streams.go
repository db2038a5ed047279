package jobinit

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	v1 "github.com/runink/runink/api/runink/v1"
)

const (
	// readSize is small because each task has three such buffers, which count as the job's memory.
	readSize = 16 << 10
	// mostBuffered is the largest pipe that a user can make.
	mostBuffered = 1 << 20
)

// copyOutput passes on what a process writes. After its end only what is buffered follows, because a daemon that it left
// behind may keep the pipe open.
func copyOutput(f *os.File, ended <-chan struct{}, write func([]byte)) error {
	interrupted := make(chan error, 1)
	go func() {
		<-ended
		interrupted <- f.SetReadDeadline(time.Now())
	}()
	buffer := make([]byte, readSize)
	n, err := f.Read(buffer)
	for ; err == nil; n, err = f.Read(buffer) {
		write(buffer[:n])
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = <-interrupted
		for total := 0; err == nil && total < mostBuffered; total += n {
			if err = control(f, func(fd int) (err error) { n, err = syscall.Read(fd, buffer); return err }); n <= 0 {
				break
			}
			write(buffer[:n])
		}
	}
	// A terminal ends with EIO, and a socket with ECONNRESET if the process has not read everything.
	for _, end := range []error{io.EOF, syscall.EAGAIN, syscall.EIO, syscall.ECONNRESET} {
		if errors.Is(err, end) {
			return nil
		}
	}
	return err
}

// control calls f with the descriptor of a file, and leaves the file non-blocking.
func control(file *os.File, f func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	if raw.Control(func(fd uintptr) { err = f(int(fd)) }) != nil {
		return os.ErrClosed
	}
	return err
}

// feed gives the same input to several tasks. srun sends the next piece when the fastest task has taken the last one. A
// piece is garbage when the slowest has it, so a task that never reads does not block the others.
type feed struct {
	last  *piece // is not filled yet
	taken func(pieces int64)

	mu      sync.Mutex
	fastest int64
}

type piece struct {
	filled chan struct{}
	data   []byte // empty at the end
	next   *piece
}

func newFeed(taken func(int64)) *feed {
	return &feed{last: &piece{filled: make(chan struct{})}, taken: taken}
}

// add is for one goroutine at a time.
func (f *feed) add(data []byte) {
	p := f.last
	f.last = &piece{filled: make(chan struct{})}
	p.data, p.next = data, f.last
	close(p.filled)
}

// copyTo writes the pieces from p on, until the task has ended or closed its input. A terminal stays open at the end.
func (f *feed) copyTo(w *os.File, p *piece, ended <-chan struct{}, pipe bool) {
	if pipe {
		defer w.Close()
	}
	for n := int64(1); ; n, p = n+1, p.next {
		select {
		case <-p.filled:
		case <-ended:
			return
		}
		data := p.data
		if len(data) == 0 && !pipe {
			data = []byte{endOfFile}
		}
		if _, err := w.Write(data); err != nil || len(p.data) == 0 {
			return
		}
		f.mu.Lock()
		news := n > f.fastest
		f.fastest = max(f.fastest, n)
		f.mu.Unlock()
		if news {
			f.taken(n)
		}
	}
}

// endOfFile is Ctrl-D.
const endOfFile = 4

// openTerminal makes a pseudo-terminal.
func openTerminal(size *v1.TerminalSize) (master, slave *os.File, err error) {
	if master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	var number uint32
	err = control(master, func(fd int) (err error) {
		number, err = unix.IoctlGetUint32(fd, unix.TIOCGPTN)
		return errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	})
	if err = errors.Join(err, resize(master, size)); err == nil {
		slave, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("make a terminal: %w", err), master.Close())
	}
	return master, slave, nil
}

func resize(terminal *os.File, size *v1.TerminalSize) error {
	return control(terminal, func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: uint16(size.Rows), Col: uint16(size.Columns)})
	})
}
