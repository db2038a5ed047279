package qemu

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/wake"
)

// Line is one line of console output.
type Line struct {
	At   time.Duration // when the harness read the end of the line
	Text string        // without the line ending and control sequences
}

// maxLine is the maximum line length in bytes. Longer lines are split.
const maxLine = 16 << 10

// Console holds everything that a machine has written to its serial port, across all boots. The port is read
// continuously, even if no caller is waiting, because a full pipe would block the guest. It is safe for concurrent
// use.
type Console struct {
	machine string
	journal *Journal
	log     io.Writer // receives every line with its timestamp; may be nil

	mu      sync.Mutex
	lines   []Line
	partial []byte          // the incomplete current line, at most maxLine bytes
	buf     [maxLine]byte   // read buffer for readOnce
	in      syscall.RawConn // the pipe from the machine; nil while the machine is off
	ended   bool            // the machine is off
	changed chan struct{}   // closed and replaced on every change
}

func newConsole(machine string, j *Journal, log io.Writer) *Console {
	return &Console{machine: machine, journal: j, log: log, ended: true, changed: make(chan struct{})}
}

var controlSequence = regexp.MustCompile("\x1b(\\[[0-9;?=]*[A-Za-z]|[()][A-Z0-9]|c)|[\x00-\x08\x0b-\x1f\x7f]")

// drain reads the machine's output until EOF.
func (c *Console) drain(r *os.File) error {
	in, err := r.SyscallConn()
	if err != nil {
		return err
	}
	c.update(func() { c.ended, c.in = false, in })
	defer c.update(func() {
		c.endLine()
		c.ended, c.in = true, nil
	})
	for {
		var n int
		var readErr error
		err := in.Read(func(fd uintptr) bool {
			n, readErr = c.readOnce(int(fd))
			return !errors.Is(readErr, unix.EAGAIN)
		})
		if err := cmp.Or(err, readErr); err != nil {
			return err
		}
		if n == 0 {
			return nil
		}
	}
}

// endLineAtReset ends the line that the machine was writing when it was reset. Otherwise a fragment of that line
// would be joined to the first line of the next boot.
//
// QEMU reports a reset before the guest runs again, so all earlier output has either been read or is in the pipe.
// endLineAtReset empties the pipe first. readOnce holds mu while it reads and appends, because otherwise the rest of
// the old line could be appended after the line was ended.
func (c *Console) endLineAtReset() {
	c.mu.Lock()
	in := c.in
	c.mu.Unlock()
	if in == nil {
		return // the machine is off, and drain has already ended the line
	}
	// Ignore the error, because drain will hit the same error and report it.
	_ = in.Control(func(fd uintptr) {
		for range 64<<10/maxLine + 1 { // enough reads to empty a full pipe
			if n, err := c.readOnce(int(fd)); n == 0 || err != nil {
				break
			}
		}
		c.update(c.endLine)
	})
}

// readOnce does one non-blocking read and appends the data. It returns 0 at EOF, and EAGAIN if no data is available
// yet.
func (c *Console) readOnce(fd int) (n int, err error) {
	c.update(func() {
		for {
			n, err = unix.Read(fd, c.buf[:])
			if !errors.Is(err, unix.EINTR) {
				break
			}
		}
		for rest := c.buf[:max(n, 0)]; len(rest) > 0; {
			end := bytes.IndexByte(rest, '\n') + 1
			if end == 0 {
				end = len(rest)
			}
			end = min(end, maxLine-len(c.partial))
			c.partial = append(c.partial, rest[:end]...)
			rest = rest[end:]
			if len(c.partial) == maxLine || c.partial[len(c.partial)-1] == '\n' {
				c.endLine()
			}
		}
	})
	return max(n, 0), err
}

// endLine turns the buffered partial line into a Line. The caller must hold mu.
func (c *Console) endLine() {
	if len(c.partial) == 0 {
		return
	}
	text := controlSequence.ReplaceAllString(strings.TrimRight(string(c.partial), "\r\n"), "")
	c.partial = c.partial[:0]
	l := Line{c.journal.Now(), text}
	c.lines = append(c.lines, l)
	if c.log != nil {
		// A failure to write the console log must not stop the machine. The lines are still in memory, and Tail
		// shows them.
		_, _ = fmt.Fprintf(c.log, "%10.3f %s %s\n", l.At.Seconds(), c.machine, text)
	}
}

func (c *Console) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	wake.All(&c.changed)
}

// Mark is a position in the console output.
type Mark int

// Mark returns the position after the last line read.
func (c *Console) Mark() Mark {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Mark(len(c.lines))
}

// Since returns the lines after a mark. Since(0) returns all lines.
func (c *Console) Since(m Mark) []Line {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]Line(nil), c.lines[min(int(m), len(c.lines)):]...)
}

// Wait returns the first line after from that matches re, with its submatches. It fails with Timeout if ctx is done,
// or with Unavailable if the machine is off and no line matched. The error includes the last console lines.
func (c *Console) Wait(ctx context.Context, from Mark, re *regexp.Regexp) (Line, []string, error) {
	next := int(from)
	for {
		c.mu.Lock()
		lines, ended, changed := c.lines, c.ended, c.changed
		c.mu.Unlock()
		for ; next < len(lines); next++ {
			if m := re.FindStringSubmatch(lines[next].Text); m != nil {
				return lines[next], m, nil
			}
		}
		if ended {
			return Line{}, nil, errs.E(errs.Unavailable, "wait for console", "%s is off and never wrote %q; its last lines:\n%s", c.machine, re, c.Tail(30))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Line{}, nil, errs.E(errs.Timeout, "wait for console", "%s did not write %q: %w; its last lines:\n%s", c.machine, re, context.Cause(ctx), c.Tail(30))
		}
	}
}

// Tail formats the last n lines.
func (c *Console) Tail(n int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var b strings.Builder
	for _, l := range c.lines[max(0, len(c.lines)-n):] {
		fmt.Fprintf(&b, "%10.3f %s| %s\n", l.At.Seconds(), c.machine, l.Text)
	}
	return b.String()
}
