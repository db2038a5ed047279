package chat

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/llm/llmtest"
	"github.com/runink/runink/sdk"
)

// These tests simulate hosted models, using the responses that users of those models have reported.

func bodyContains(r *llmtest.Request, text string) bool {
	return strings.Contains(string(r.Body), text)
}

func wantRejected(t *testing.T, r llm.Result, rule string) {
	t.Helper()
	if e, ok := errors.AsType[*sdk.RowError](r.Err); !ok || e.Rule != rule {
		t.Errorf("got answer %s and error %v, want a dead letter with rule %s", r.Answer, r.Err, rule)
	}
}

func TestRejectedOptionIsDropped(t *testing.T) {
	for _, c := range []struct {
		option, message string
		status          int
	}{
		{"logprobs", "You are not allowed to request logprobs from this model", 403},
		{"logprobs", "Log probabilities are not allowed", 403},
		{"temperature", "`temperature` is deprecated for this model.", 400},
		{"logprobs", "Logprobs is not enabled for models/gemini-2.5-flash", 400},
		{"logprobs", `Invalid JSON payload received. Unknown name "logprobs": Cannot find field.`, 400},
		{"response_format", "This Response_Format type is invalid", 422},
	} {
		t.Run(c.message, func(t *testing.T) {
			withHarness(t, func(w http.ResponseWriter, r *llmtest.Request) {
				if bodyContains(r, c.option+`"`) {
					llmtest.WriteError(w, c.status, c.message)
					return
				}
				answerBilling(w, r)
			}, func(_ *testing.T, w *harness) { w.mustRun(tickets(10)) })
		})
	}
}

// openRouterError wraps the error of a model's provider.
func openRouterError(w http.ResponseWriter, status int, message string) {
	raw := `{"type":"error","error":{"type":"invalid_request_error","message":` + llm.Quote(message) + `}}`
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"error":{"message":"Provider returned error","code":%d,"metadata":{"raw":%s,"provider_name":"Anthropic"}}}`, status, llm.Quote(raw))
}

func TestRejectedRangeIsDropped(t *testing.T) {
	const message = "output_config.format.schema: For 'number' type, properties maximum, minimum are not supported"
	for name, fail := range map[string]func(http.ResponseWriter, int, string){"plain": llmtest.WriteError, "OpenRouter": openRouterError} {
		t.Run(name, func(t *testing.T) {
			var rejected atomic.Int64
			withHarness(t, func(w http.ResponseWriter, r *llmtest.Request) {
				if bodyContains(r, `"maximum":1`) { // The prompt has it with escaped quotes.
					time.Sleep(time.Duration(rejected.Add(1)) * time.Second) // On the fake clock, some rejections arrive after the first answer.
					fail(w, 400, message)
					return
				}
				if !bodyContains(r, `"enum":["billing"`) || !strings.Contains(r.Messages[0].Content, `"maximum":1`) {
					t.Errorf("the request lacks the schema, or its prompt lacks the range: %s", r.Body)
				}
				answerBilling(w, r)
			}, func(t *testing.T, w *harness) {
				score := plan.Field{Name: "score", Type: "float64", Rules: []plan.Rule{{Name: "min", Args: []string{"0"}}, {Name: "max", Args: []string{"1"}}}}
				w.task.Output = append(w.task.Output, score)
				w.mustRun(tickets(10))
				if notes := fmt.Sprint(w.notes); !strings.Contains(notes, message) {
					t.Errorf("the log lacks the provider's reason: %s", notes)
				}
			})
		})
	}
}

func TestQuotedRequestDropsNoOption(t *testing.T) {
	withHarness(t, func(w http.ResponseWriter, r *llmtest.Request) {
		llmtest.WriteError(w, 400, "cannot take "+string(r.Body))
	}, func(t *testing.T, w *harness) {
		_, _, err := w.run(tickets(1))
		wantError(t, err, errs.Invalid, "400")
		if w.requestCount() != 1 {
			t.Errorf("%d requests were sent, want 1", w.requestCount())
		}
	})
}

func TestExhaustedCreditFailsRun(t *testing.T) {
	for message, want := range map[string]string{
		"Your credit balance is too low to access the Anthropic API.": "no credit left",
		"Words that nobody has seen before.":                          "answered earlier",
	} {
		for _, credit := range []int64{20, 39} {
			t.Run(fmt.Sprint(want, credit), func(t *testing.T) {
				var used atomic.Int64
				withHarness(t, func(w http.ResponseWriter, r *llmtest.Request) {
					if used.Add(1) > credit {
						llmtest.WriteError(w, 400, message)
						return
					}
					answerBilling(w, r)
				}, func(t *testing.T, w *harness) {
					_, _, err := w.run(tickets(40))
					wantError(t, err, errs.Denied, want)
				})
			})
		}
	}
}

func TestProviderRejectsRow(t *testing.T) {
	long := strings.Repeat("many words in a row ", 2000)
	for name, c := range map[string]struct {
		row string
		bad handler
	}{
		"400 that mentions an option": {"bad", failWith(400, "invalid text: the temperature is 20 degrees")},
		"exceeds tokens per minute":   {"bad", failWith(429, "Request too large for gpt-4o on tokens per min (TPM): Limit 30000, Requested 31538.")},
		"truncated to the context window": {long, rawResponse(`{"choices":[{"message":{"content":"{\"topic\":\"login\"}"},"finish_reason":"stop"}],` +
			`"usage":{"prompt_tokens":4096,"completion_tokens":5}}`)},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(w http.ResponseWriter, r *llmtest.Request) {
				if !bodyContains(r, `"temperature"`) {
					t.Error("a request has no temperature")
				}
				if r.Field("body") != c.row {
					answerBilling(w, r)
					return
				}
				time.Sleep(time.Second)
				c.bad(w, r)
			}, func(t *testing.T, w *harness) {
				results, _, err := w.run(rowsOf(long+"that is read whole", c.row))
				if err != nil || results[0].Err != nil {
					t.Fatalf("run() = %+v, %v; want an answer for the first row", results, err)
				}
				wantRejected(t, results[1], ruleProvider)
			})
		})
	}
}

func TestNoRowFitsTheModel(t *testing.T) {
	withHarness(t, failWith(429, "Request too large for gpt-4o"), func(t *testing.T, w *harness) {
		_, _, err := w.run(tickets(5))
		wantError(t, err, errs.Invalid, "rejected all of the first 5 rows")
	})
}

func TestReasoningModel(t *testing.T) {
	withHarness(t, func(w http.ResponseWriter, r *llmtest.Request) {
		time.Sleep(time.Second)
		if bodyContains(r, `"reasoning_effort":"low"`) && !bodyContains(r, "logprobs") {
			fmt.Fprint(w, `{"choices":[{"message":{"content":"{\"topic\":\"login\"}"},"finish_reason":"stop"}],`+
				`"usage":{"prompt_tokens":50,"completion_tokens":5,"total_tokens":255}}`)
			return
		}
		fmt.Fprint(w, `{"choices":[{"message":{"content":""},"finish_reason":"length"}]}`)
	}, func(t *testing.T, w *harness) {
		for _, rows := range []int{3, 3, 200} { // the second run gets its answers from the cache
			_, _, err := w.run(tickets(rows))
			wantError(t, err, errs.Invalid, "answers exceeded 256 tokens")
			if !strings.Contains(errs.HintOf(err), "max_tokens=") || w.requestCount() > 40 {
				t.Errorf("got %d requests and hint %q, want at most 40 requests and a hint about max_tokens=", w.requestCount(), errs.HintOf(err))
			}
		}
		time.Sleep(2 * time.Second) // let the handlers of cancelled requests finish
		w.env["RUNINK_LLM_TEST_OPTIONS"] = `{"reasoning_effort": "low", "logprobs": null}`
		if _, used := w.mustRun(tickets(3)); used.OutputTokens != 3*205 {
			t.Errorf("counted %d output tokens, want a total that includes 200 thinking tokens per row", used.OutputTokens)
		}
		for options, want := range map[string]string{`[1]`: "not a JSON object", `{"max_tokens": 9}`: "max_tokens cannot be set as an option"} {
			w.env["RUNINK_LLM_TEST_OPTIONS"] = options
			_, _, err := w.run(tickets(1))
			wantError(t, err, errs.Invalid, "RUNINK_LLM_TEST_OPTIONS", want)
		}
	})
}

func TestStrictModeOnlyWhereEachFieldHasAType(t *testing.T) {
	withHarness(t, answerBilling, func(t *testing.T, w *harness) {
		w.mustRun(tickets(1))
		w.task.Output = append(w.task.Output, plan.Field{Name: "details", Type: "json", Nullable: true})
		w.mustRun(tickets(1))
		if !bodyContains(w.requests[0], `"strict":true`) || !bodyContains(w.requests[1], `"strict":false`) {
			t.Errorf("response formats = %s and %s, want strict and then non-strict", w.requests[0].ResponseFormat, w.requests[1].ResponseFormat)
		}
	})
}

func TestProviderMessageHiddenForPersonalData(t *testing.T) {
	const address = "ann@example.org"
	for _, personal := range []bool{false, true} {
		withHarness(t, func(w http.ResponseWriter, r *llmtest.Request) {
			llmtest.WriteError(w, 400, "cannot take "+r.Field("body"))
		}, func(t *testing.T, w *harness) {
			s := w.session()
			var err error
			if s.host, err = newLocalHost(s.setup.Getenv, ""); err != nil { // stands in for the node
				t.Fatal(err)
			}
			s.setup.Dial, w.task.HasPersonalData = w.dial, personal
			_, _, err = w.runIn(s, rowsOf(address))
			if shown := fmt.Sprint(err, w.notes); err == nil || strings.Contains(shown, address) == personal {
				t.Errorf("personal=%v: log = %s, want the address shown only if personal is false", personal, shown)
			}
		})
	}
}
