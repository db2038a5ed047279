package iolock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimePassesWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		began := time.Now()
		for _, held := range []time.Duration{time.Minute, time.Hour} {
			m.RLock()
			time.AfterFunc(held, m.RUnlock)
		}
		if m.TryLock() {
			t.Fatal("TryLock ignored the readers")
		}
		m.Lock()
		time.AfterFunc(time.Hour, m.Unlock)
		m.RLock()
		if waited := time.Since(began); waited != 2*time.Hour {
			t.Errorf("waited %v, want an hour for the readers and an hour for the writer", waited)
		}
	})
}
