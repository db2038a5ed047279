package chat

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/llm/llmtest"
)

// pauses is a run that is never stopped.
type pauses struct {
	mu           sync.Mutex
	shown, first string
}

func (p *pauses) Wait(ctx context.Context, why string, d time.Duration) error {
	p.mu.Lock()
	if p.shown = why; p.first == "" {
		p.first = why
	}
	p.mu.Unlock()
	return sleep(ctx, d)
}

func (p *pauses) wantOver(t *testing.T, why string) {
	t.Helper()
	if p.shown != "" || !strings.Contains(p.first, why) {
		t.Errorf("the run has shown %q first and %q last, want %q and nothing", p.first, p.shown, why)
	}
}

func (w *world) endless(budget string) *pauses {
	p := &pauses{}
	w.task.Budget, w.task.Per, w.task.Pause = budget, 24*time.Hour, p
	return p
}

func TestEachPeriodHasItsBudget(t *testing.T) {
	var mu sync.Mutex
	charged := map[int]int{}
	inWorld(t, func(w http.ResponseWriter, r *llmtest.Request) {
		mu.Lock()
		charged[time.Now().UTC().YearDay()] += r.InputTokens() + 3
		mu.Unlock()
		billing(w, r)
	}, func(t *testing.T, w *world) {
		p := w.endless("5000 tokens")
		w.succeed(tickets(100))
		for day := 1; day <= max(len(charged), 3); day++ {
			if n := charged[day]; n > 5000 || n == 0 || n < 3500 && day < len(charged) {
				t.Fatalf("the tokens of each day are %v", charged)
			}
		}
		p.wantOver(t, "waits until 2000-01-02T00:00:00Z")

		w.endless("100 tokens")
		_, _, err := w.run(rowsOf("no period has room for it"))
		wantError(t, err, errs.Denied, "the next request could cost")
	})
}

func TestAProviderIsAwayForAnHour(t *testing.T) {
	for _, status := range []int{http.StatusInternalServerError, http.StatusServiceUnavailable} {
		inWorld(t, func(w http.ResponseWriter, r *llmtest.Request) {
			if time.Now().UTC().Hour() == 0 && r.Field("body") != "ticket 2" {
				llmtest.Refuse(w, status, "away")
			} else {
				billing(w, r)
			}
		}, func(t *testing.T, w *world) {
			p := w.endless("1000000 tokens")
			if w.succeed(tickets(20)); w.asked() > 400 {
				t.Errorf("status %d: %d requests in an hour", status, w.asked())
			}
			p.wantOver(t, "step topic waits for ")
		})
	}
}

func TestALoneRowThatBreaksTheProviderIsRejected(t *testing.T) {
	for _, status := range []int{http.StatusInternalServerError, http.StatusBadRequest} {
		inWorld(t, func(w http.ResponseWriter, r *llmtest.Request) {
			if r.Field("body") == "poison" {
				llmtest.Refuse(w, status, "no")
			} else {
				billing(w, r)
			}
		}, func(t *testing.T, w *world) {
			w.endless("1000000 tokens")
			if results, _, err := w.run(rowsOf("poison")); err != nil || results[0].Err == nil {
				t.Errorf("status %d: %+v, %v", status, results, err)
			}
		})
	}
}
