package parallel

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
)

func TestJobsRunOnce(t *testing.T) {
	for _, n := range []int{0, 1, 2, 1000} {
		runs := make([]atomic.Int32, n)
		err := Jobs(t.Context(), 4, n, func() func(int) error {
			return func(job int) error { runs[job].Add(1); return nil }
		})
		for job := range runs {
			if got := runs[job].Load(); got != 1 || err != nil {
				t.Fatalf("job %d of %d ran %d times: %v", job, n, got, err)
			}
		}
	}
}

func TestJobsStop(t *testing.T) {
	failure := errors.New("no space")
	var started []int
	newWorker := func() func(int) error {
		return func(job int) error {
			if started = append(started, job); job == 2 {
				return failure
			}
			return nil
		}
	}
	if err := Jobs(t.Context(), 1, 9, newWorker); !errors.Is(err, failure) || len(started) != 3 {
		t.Errorf("after a failure: got %v, and jobs %v", err, started)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(failure)
	for _, n := range []int{1, 9} {
		if started = nil; !errors.Is(Jobs(ctx, 1, n, newWorker), failure) || started != nil {
			t.Errorf("%d cancelled jobs: %v ran, or the cause is lost", n, started)
		}
	}
}

func TestMapKeepsOrder(t *testing.T) {
	var items, want []int
	for i := range 100 {
		items, want = append(items, i), append(want, -i)
	}
	if got := Map(items, func(i int) int { return -i }); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
