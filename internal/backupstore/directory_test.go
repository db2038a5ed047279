package backupstore

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"time"
)

// A FIFO stands in for a file on an NFS server that is down.
func TestBlockedDirectoryIsInterrupted(t *testing.T) {
	d := directory(t.TempDir())
	if err := syscall.Mkfifo(d.path("file"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := d.Open(ctx, "file"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a blocked open: got %v", err)
	}
	writer, err := os.OpenFile(d.path("file"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	ctx, cancel = context.WithCancel(t.Context())
	r, err := d.Open(ctx, "file")
	cancel()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := io.ReadAll(r); !errors.Is(err, context.Canceled) {
		t.Errorf("a blocked read: got %v", err)
	}
}
