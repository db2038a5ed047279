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

// charging answers after a while and adds the tokens to charged.
func charging(charged *atomic.Int64) handler {
	return func(w http.ResponseWriter, r *llmtest.Request) {
		charged.Add(int64(r.InputTokens() + 3))
		time.Sleep(time.Second)
		billing(w, r)
	}
}

func TestBudgetEndsInTheMiddle(t *testing.T) {
	for _, budget := range []string{"5000 tokens", "0.01 USD"} {
		t.Run(budget, func(t *testing.T) {
			var charged atomic.Int64
			inWorld(t, charging(&charged), func(t *testing.T, w *world) {
				w.task.Budget, w.env["RUNINK_LLM_TEST_PRICES"] = budget, "other=9/9 USD, small=2/2 USD"
				_, usage, err := w.run(tickets(100))
				paid := w.asked()
				wantError(t, err, errs.Denied, "budget of "+budget, fmt.Sprintf("as far as %d rows", paid))
				if got := charged.Load(); got > 5000 || got < 3500 || usage.Cost != got*2000 {
					t.Errorf("the provider charged %d of 5000 tokens, and the step counted %+v", got, usage)
				}
				w.task.Budget = "1 USD"
				if _, usage := w.succeed(tickets(100)); w.asked() != 100 || usage.Cached != int64(paid) {
					t.Errorf("two runs sent %d requests for 100 rows; the second has %+v", w.asked(), usage)
				}
			})
		})
	}
}

func TestRequestsOfUnknownCostCountInFull(t *testing.T) {
	for name, serve := range map[string]handler{
		"no usage":   raw(`{"choices":[{"message":{"content":"{\"topic\":\"login\"}"},"finish_reason":"stop"}]}`),
		"cut stream": cutStream,
		"504":        status(504, ""),
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, serve, func(t *testing.T, w *world) {
				w.task.Budget = "5000 tokens"
				_, _, err := w.run(tickets(100))
				wantError(t, err, errs.Denied)
				if most := w.asked() * (len(w.requests[0].Body) + 256); most > 5000 {
					t.Errorf("%d requests may have cost %d tokens", w.asked(), most)
				}
			})
		})
	}
}

func TestBudgetLearnsOfAProviderThatCountsMore(t *testing.T) {
	inWorld(t, raw(`{"choices":[{"message":{"content":"{\"topic\":\"login\"}"}}],"usage":{"prompt_tokens":3000,"completion_tokens":3}}`), func(t *testing.T, w *world) {
		w.task.Budget = "50000 tokens"
		_, _, err := w.run(tickets(100))
		wantError(t, err, errs.Denied, "the next request could cost 33")
	})
}

func TestMoneyNeedsAPrice(t *testing.T) {
	for _, prices := range []string{"", "small=1/1 EUR"} {
		inWorld(t, billing, func(t *testing.T, w *world) {
			w.task.Budget, w.env["RUNINK_LLM_TEST_PRICES"] = "5 USD", prices
			_, _, err := w.run(tickets(1))
			if wantError(t, err, errs.Invalid, "no price in USD"); w.asked() > 0 {
				t.Error("a request was sent")
			}
		})
	}
}

// copyHost is the host of one of several copies of a slice, which share a ledger.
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
		inWorld(t, charging(&charged), func(t *testing.T, w *world) {
			w.task.Budget, w.env[CacheVariable] = fmt.Sprint(budget, " tokens"), "off"
			var wg sync.WaitGroup
			mu, ledger, ends := &sync.Mutex{}, &llmhost.Ledger{}, make([]error, 4)
			for i := range ends {
				s := w.session()
				h, err := newHost(s.setup)
				if err != nil {
					t.Fatal(err)
				}
				s.host = copyHost{h, fmt.Sprint("copy-", i), mu, ledger}
				wg.Go(func() { _, _, ends[i] = w.runIn(s, tickets(25)) })
			}
			wg.Wait()
			if err := errors.Join(ends...); (err == nil) != enough || charged.Load() > budget || charged.Load() < budget*2/3 {
				t.Errorf("the copies spent %d of %d tokens, and ended with %v", charged.Load(), budget, err)
			}
		})
	}
}
