package sqlcmd

import (
	"context"
	"io"
)

// interruptible is a reader that fails as soon as ctx is done.
type interruptible struct {
	ctx context.Context
	in  io.Reader
}

// Read implements io.Reader.
func (r interruptible) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	data, done := make([]byte, len(p)), make(chan error, 1)
	go func() { // If ctx ends first, the goroutine ends with the process.
		n, err := r.in.Read(data)
		data = data[:n]
		done <- err
	}()
	select {
	case err := <-done:
		return copy(p, data), err
	case <-r.ctx.Done():
		return 0, r.ctx.Err()
	}
}
