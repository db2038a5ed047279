package postgres

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyRowStreamsAreCoalesced(t *testing.T) {
	for size, want := range map[int]time.Duration{100: 0, serverChunkSize: coalesceDelay, coalesceSize: 0} {
		synctest.Test(t, func(t *testing.T) {
			g, start := &coalescingReader{source: bytes.NewReader(make([]byte, 2*size))}, time.Now()
			for range 2 {
				if n, err := g.Read(make([]byte, size)); n != size || err != nil {
					t.Fatalf("Read() = %d, %v; want %d", n, err, size)
				}
			}
			if got := time.Since(start); got != want {
				t.Errorf("two reads of %d bytes paused for %s, want %s", size, got, want)
			}
		})
	}
}
