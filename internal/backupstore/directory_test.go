package backupstore

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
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

func TestOnlyAStalledOperationTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for pause, want := range map[time.Duration]error{0: nil, stallTimeout - 1: nil, stallTimeout + 1: os.ErrDeadlineExceeded} {
			_, err := interruptible(t.Context(), func(progress func()) (bool, error) {
				for range 3 {
					time.Sleep(pause)
					progress()
				}
				return true, nil
			})
			if !errors.Is(err, want) {
				t.Errorf("with pauses of %s: got %v, want %v", pause, err, want)
			}
			time.Sleep(3 * pause)
		}
	})
}
