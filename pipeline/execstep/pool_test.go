package execstep

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/runink/runink/internal/errs"
)

func TestPoolGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		batch       time.Duration
		memory      int64
		limit, want int
	}{
		"a short run":         {time.Millisecond, 1 << 40, 8, 1},
		"one for each worker": {time.Second, 1 << 40, 8, 4},
		"processes=":          {time.Second, -1, 2, 2},
		"little memory":       {time.Second, 1 << 10, 8, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &pool{limit: c.limit, memory: c.memory, ctx: t.Context(), start: func(context.Context) (*process, error) {
				time.Sleep(time.Second)
				return &process{cmd: &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}}, answered: true}, nil
			}}
			p.changed.L = &p.mu
			var workers sync.WaitGroup
			for range 4 {
				workers.Go(func() {
					for range 20 {
						if err := p.use(t.Context(), func(*process) error { time.Sleep(c.batch); return nil }); err != nil {
							t.Error(err)
						}
					}
				})
			}
			workers.Wait()
			p.starts.Wait()
			if p.size != c.want {
				t.Errorf("%s: got %d processes, want %d", name, p.size, c.want)
			}
		})
	}
}

// The tasks of a slice share its pool, so the repeated task must not get the error of the attempt that crashed.
func TestPoolAfterFailure(t *testing.T) {
	crash, broken := errs.E(errs.Internal, "", "%w", errExited), errs.E(errs.Invalid, "", "%w", errExited)
	for name, c := range map[string]struct {
		atStart, inUse, wantNext error
	}{
		"a crash in a batch":      {inUse: crash},
		"a crash while loading":   {atStart: crash},
		"a wrong answer":          {inUse: broken, wantNext: broken},
		"a step that cannot load": {atStart: broken, wantNext: broken},
	} {
		startErr := c.atStart
		p := &pool{limit: 1, ctx: t.Context(), start: func(context.Context) (_ *process, err error) {
			err, startErr = startErr, nil
			return &process{}, err
		}}
		p.changed.L = &p.mu
		if err := p.use(t.Context(), func(*process) error { return c.inUse }); !errors.Is(err, errExited) {
			t.Errorf("%s: got %v, want the failure", name, err)
		}
		for range 2 {
			if err := p.use(t.Context(), func(*process) error { return nil }); !errors.Is(err, c.wantNext) {
				t.Errorf("%s: a later use got %v, want %v", name, err, c.wantNext)
			}
		}
	}
}
