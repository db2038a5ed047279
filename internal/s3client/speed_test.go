package s3client

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// delayed is an infinite reader and writer on which each call takes a fixed time.
type delayed time.Duration

func (d delayed) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(d))
	return len(p), nil
}

func (d delayed) Write(p []byte) (int, error) { return d.Read(p) }

func TestSpeedMonitor(t *testing.T) {
	for name, tc := range map[string]struct {
		server, consumer time.Duration // per MiB
		want             error
	}{
		"a fast server":   {time.Millisecond, 0, nil},
		"a slow consumer": {time.Millisecond, time.Second, nil},
		"a slow server":   {10 * time.Millisecond, 0, errSlow},
	} {
		synctest.Test(t, func(t *testing.T) {
			body := &speedMonitor{Reader: io.LimitReader(delayed(tc.server), 1<<30)}
			if _, err := io.CopyBuffer(delayed(tc.consumer), body, make([]byte, 1<<20)); !errors.Is(err, tc.want) {
				t.Errorf("%s: error = %v, want %v", name, err, tc.want)
			}
		})
	}
}
