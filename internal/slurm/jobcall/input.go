package jobcall

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	v1 "github.com/runink/runink/api/runink/v1"
)

const pieceSize = 64 << 10

// Read returns the pieces of an input, and an empty one at its end. Nothing waits for its goroutine, because the input
// may never end.
func Read(r io.Reader, failed func(error)) <-chan []byte {
	pieces := make(chan []byte)
	go func() {
		for buffer := make([]byte, pieceSize); ; {
			awaitForeground(r)
			n, err := r.Read(buffer)
			if n > 0 {
				pieces <- bytes.Clone(buffer[:n])
			}
			if err != nil {
				if !errors.Is(err, io.EOF) {
					failed(err)
				}
				pieces <- nil
				return
			}
		}
	}()
	return pieces
}

// awaitForeground keeps "srun … &" in an interactive shell from reading the terminal, which would stop it.
func awaitForeground(r io.Reader) {
	for f := Terminal(r); f != nil; time.Sleep(200 * time.Millisecond) {
		if group, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP); err != nil || group == syscall.Getpgrp() {
			return
		}
	}
}

// PassInput sends pieces as fast as the job takes them, until the call has ended.
func (c *Call) PassInput(pieces <-chan []byte) {
	for ended := c.life.Done(); ; {
		select {
		case piece := <-pieces:
			c.Send(&v1.StepInput{Message: &v1.StepInput_Input{Input: piece}})
		case <-ended:
			return
		}
		select {
		case <-c.taken:
		case <-ended:
			return
		}
	}
}

// Terminal returns the input as a file if it is a terminal, and else nil.
func Terminal(r io.Reader) *os.File {
	if f, ok := r.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// Size returns the size of a terminal, and 80 by 24 for nil or for one that does not report it.
func Size(terminal *os.File) *v1.TerminalSize {
	if columns, rows, err := term.GetSize(int(terminal.Fd())); err == nil && rows > 0 {
		return &v1.TerminalSize{Rows: uint32(rows), Columns: uint32(columns)}
	}
	return &v1.TerminalSize{Rows: 24, Columns: 80}
}

// ShareTerminal passes all keys and each change of size to the job's terminal, until the caller calls restore. A nil
// terminal has neither.
func (c *Call) ShareTerminal(terminal *os.File) (restore func() error, err error) {
	if terminal == nil {
		return func() error { return nil }, nil
	}
	before, err := term.MakeRaw(int(terminal.Fd()))
	if err != nil {
		return nil, err
	}
	resized := make(chan os.Signal, 1)
	resized <- syscall.SIGWINCH
	signal.Notify(resized, syscall.SIGWINCH)
	go func() {
		for range resized {
			c.Send(&v1.StepInput{Message: &v1.StepInput_Resize{Resize: Size(terminal)}})
		}
	}()
	return func() error {
		signal.Stop(resized)
		close(resized)
		return term.Restore(int(terminal.Fd()), before)
	}, nil
}
