package jobinit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAbsenceCountsOnlyWithLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outageEnd = 48 * time.Hour
		began := time.Now()
		a := absence{5 * time.Minute, func(context.Context) bool {
			return time.Since(began) < 4*time.Minute || time.Since(began) > outageEnd
		}}
		a.await(func() { t.Error("gave up a caller that had returned") })()
		gaveUp := make(chan time.Duration)
		defer a.await(func() { gaveUp <- time.Since(began) })()
		if got, want := <-gaveUp, outageEnd+a.timeout; got != want {
			t.Errorf("gave up after %v, want %v", got, want)
		}
	})
}
