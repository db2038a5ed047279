package wire

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
)

// The writer is always ahead of a reader that takes small pieces, so it would overwrite frames that are still in the pipe.
func TestLentFramesArriveUnchanged(t *testing.T) {
	data := make([]byte, 40*MaxFrame+77)
	rand.Read(data)
	for _, capacity := range []uintptr{4 << 10, 64 << 10, 1 << 20} {
		from, to, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, to.Fd(), syscall.F_SETPIPE_SZ, capacity); errno != 0 {
			t.Fatal(errno)
		}
		w, written := NewWriter(to), make(chan error, 1)
		if w.lender == nil {
			t.Fatal("a pipe is not recognized")
		}
		go func() {
			_, first := w.Write(data[:len(data)/2])
			flushed := w.Flush()
			_, second := w.ReadFrom(bytes.NewReader(data[len(data)/2:]))
			written <- errors.Join(first, flushed, second, w.End(Result, nil), to.Close())
		}()
		var got bytes.Buffer
		_, err = io.CopyBuffer(struct{ io.Writer }{&got}, NewReader(from), make([]byte, 100))
		if err = errors.Join(err, <-written, from.Close()); err != nil || !bytes.Equal(got.Bytes(), data) {
			t.Errorf("a pipe of %d bytes changed the data: %v", capacity, err)
		}
	}
}
