package pause

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutsWaitAfterPause(t *testing.T) {
	const timeout = 10 * time.Second
	waits := map[string]func(*testing.T, *Detector){
		"context": func(t *testing.T, d *Detector) {
			ctx, cancel := d.WithTimeout(t.Context(), timeout)
			defer cancel()
			<-ctx.Done()
		},
		"read": func(t *testing.T, d *Detector) {
			c, _ := net.Pipe()
			if _, err := d.Read(c, make([]byte, 1), timeout); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("Read = %v, want a timeout", err)
			}
		},
	}
	for name, wait := range waits {
		for paused, want := range map[time.Duration]time.Duration{tick: timeout, time.Hour: recovery} {
			synctest.Test(t, func(t *testing.T) {
				d := &Detector{lastTick: time.Now().Add(-paused)}
				go d.Run(t.Context())
				began := time.Now()
				wait(t, d)
				if got := time.Since(began); got != want {
					t.Errorf("%s after a gap of %v: timed out after %v, want %v", name, paused, got, want)
				}
			})
		}
	}
}
