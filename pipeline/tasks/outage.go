package tasks

import (
	"fmt"
	"time"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicesx"
)

// maxOutage is how long a task is repeated while a source or a store is unavailable. The promise is five minutes, and an
// attempt that started before their end may fail after it.
const maxOutage = 6 * time.Minute

// outage describes the attempts of a task that failed because an external system was unavailable.
type outage struct {
	attempts int
	began    time.Time // when the first of them failed
	cause    string    // of the latest
}

// delay returns how long the next attempt waits.
func (o outage) delay() time.Duration {
	if o.attempts == 0 {
		return 0
	}
	return retry.Jittered(time.Second, 20*time.Second).Delay(o.attempts - 1)
}

// awaitOutage repeats the task of such an attempt, unless the outage has lasted too long. Failing the run would discard
// the work of all tasks.
func (c *Coordinator) awaitOutage(a *attempt, f *Failure) {
	t := a.task()
	if t.outage.attempts == 0 {
		t.outage.began = time.Now()
	}
	t.outage.attempts++
	t.outage.cause = f.Message
	t.avoid = slicesx.AppendNew(t.avoid, a.member) // The fault may be in its node's network.
	if lasted := time.Since(t.outage.began); lasted >= c.cfg.TimeScale.Apply(maxOutage) && t.outage.attempts >= maxFailures {
		c.fail(a.stage, a.index, f.err(fmt.Sprintf(" (%s failed %d times in %s)", a.stage.describe(a.index), t.outage.attempts, lasted.Round(time.Second))))
	}
}
