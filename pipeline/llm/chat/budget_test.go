package chat

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm/llmtest"
)

// charging returns a handler that adds each request's tokens to charged and answers after a delay.
func charging(charged *atomic.Int64) handler {
	return func(w http.ResponseWriter, r *llmtest.Request) {
		charged.Add(int64(r.InputTokens() + 3))
		time.Sleep(time.Second)
		answerBilling(w, r)
	}
}

func TestBudgetExhaustedMidRun(t *testing.T) {
	for _, budget := range []string{"5000 tokens", "0.01 USD"} {
		t.Run(budget, func(t *testing.T) {
			var charged atomic.Int64
			withHarness(t, charging(&charged), func(t *testing.T, w *harness) {
				w.task.Budget, w.env["RUNINK_LLM_TEST_PRICES"] = budget, "other=9/9 USD, small=2/2 USD"
				_, usage, err := w.run(tickets(100))
				paid := w.requestCount()
				wantError(t, err, errs.Denied, "budget of "+budget, fmt.Sprintf("progress: %d rows", paid))
				if got := charged.Load(); got > 5000 || got < 3500 || usage.Cost != got*2000 {
					t.Errorf("provider charged %d tokens and usage = %+v, want 3500 to 5000 tokens and a matching cost", got, usage)
				}
				w.task.Budget = "1 USD"
				if _, usage := w.mustRun(tickets(100)); w.requestCount() != 100 || usage.Cached != int64(paid) {
					t.Errorf("two runs sent %d requests, want 100; usage of the second run: %+v", w.requestCount(), usage)
				}
			})
		})
	}
}

func TestRequestsOfUnknownCostCountInFull(t *testing.T) {
	for name, serve := range map[string]handler{
		"no usage":   rawResponse(`{"choices":[{"message":{"content":"{\"topic\":\"login\"}"},"finish_reason":"stop"}]}`),
		"cut stream": cutStream,
		"504":        failWith(504, ""),
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, serve, func(t *testing.T, w *harness) {
				w.task.Budget = "5000 tokens"
				_, _, err := w.run(tickets(100))
				wantError(t, err, errs.Denied)
				if maxCost := w.requestCount() * (len(w.requests[0].Body) + 256); maxCost > 5000 {
					t.Errorf("%d requests may have cost %d tokens, want at most 5000", w.requestCount(), maxCost)
				}
			})
		})
	}
}

func TestReservationsGrowWithReportedUsage(t *testing.T) {
	withHarness(t, rawResponse(`{"choices":[{"message":{"content":"{\"topic\":\"login\"}"}}],"usage":{"prompt_tokens":3000,"completion_tokens":3}}`), func(t *testing.T, w *harness) {
		w.task.Budget = "50000 tokens"
		_, _, err := w.run(tickets(100))
		wantError(t, err, errs.Denied, "the next request could cost 33")
	})
}

func TestCacheWritesCostMore(t *testing.T) {
	const response = `{"choices":[{"message":{"content":"{\"topic\":\"login\"}"}}],` +
		`"usage":{"prompt_tokens":500,"completion_tokens":4,"prompt_tokens_details":{"cache_write_tokens":400}}}`
	withHarness(t, rawResponse(response), func(t *testing.T, w *harness) {
		w.task.Budget, w.env["RUNINK_LLM_TEST_PRICES"] = "0.02 USD", "small=1/10 USD"
		const perRequest = (100 + 400*1.25 + 4*10) * 1000
		_, usage, err := w.run(tickets(100))
		wantError(t, err, errs.Denied)
		if charged := int64(w.requestCount()) * perRequest; usage.Cost != charged || charged > 0.02e9 {
			t.Errorf("the provider has charged %d and usage = %+v, want the same cost within the budget", charged, usage)
		}
	})
}

func TestMonetaryBudgetRequiresPrice(t *testing.T) {
	for _, prices := range []string{"", "small=1/1 EUR"} {
		withHarness(t, answerBilling, func(t *testing.T, w *harness) {
			w.task.Budget, w.env["RUNINK_LLM_TEST_PRICES"] = "5 USD", prices
			_, _, err := w.run(tickets(1))
			wantError(t, err, errs.Invalid, "no price in USD")
			if w.requestCount() > 0 {
				t.Error("a request was sent despite the missing price")
			}
		})
	}
}

// copyHost is the host for one of several copies of a slice that share a ledger.
type copyHost struct {
	host
	slice  string
	mu     *sync.Mutex
	ledger *llmhost.Ledger
}

func (h copyHost) hold(_ context.Context, c llmhost.Claim) (llmhost.Grant, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ledger.Hold(h.slice, 1, c), nil
}

func TestCopiesShareOneBudget(t *testing.T) {
	for budget, enough := range map[int64]bool{6000: false, 14000: true} {
		var charged atomic.Int64
		withHarness(t, charging(&charged), func(t *testing.T, w *harness) {
			w.task.Budget, w.env[CacheVariable] = fmt.Sprint(budget, " tokens"), "off"
			var wg sync.WaitGroup
			mu, ledger, runErrs := &sync.Mutex{}, &llmhost.Ledger{}, make([]error, 4)
			for i := range runErrs {
				s := w.session()
				h, err := newHost(s.setup)
				if err != nil {
					t.Fatal(err)
				}
				s.host = copyHost{h, fmt.Sprint("copy-", i), mu, ledger}
				wg.Go(func() { _, _, runErrs[i] = w.runIn(s, tickets(25)) })
			}
			wg.Wait()
			if err := errors.Join(runErrs...); (err == nil) != enough || charged.Load() > budget || charged.Load() < budget*2/3 {
				t.Errorf("the copies spent %d of %d tokens with error %v; want 2/3 to all of the budget spent, and an error only if it is too small", charged.Load(), budget, err)
			}
		})
	}
}
