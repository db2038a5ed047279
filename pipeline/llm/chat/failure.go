package chat

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

// failure is a request without a reply.
type failure struct {
	kind       failureKind
	what       string // quotes neither row nor key
	said       string // the provider's own words, without the key
	retryAfter time.Duration
}

type failureKind int

const (
	broken      failureKind = iota // the server or the connection failed
	timedOut                       // the answer took too long
	unreachable                    // nothing was sent
	starting                       // the provider's program does not listen yet
	busy                           // the provider takes no more requests at present
	adapted                        // the provider does not know an option, which the next request leaves out
	badRow                         // the provider will never take this row
	badRequest                     // the provider takes either not this row, or none
)

// Error implements error.
func (f *failure) Error() string { return f.what }

const maxSaid = 500

// scrub removes the key from a provider's words, and shortens them.
func (c *client) scrub(said string) string {
	if c.key != "" {
		said = strings.ReplaceAll(said, c.key, "***")
	}
	return strings.ToValidUTF8(said[:min(len(said), maxSaid)], "")
}

func (c *client) unreachable(err error) error {
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return errs.E(errs.Denied, "ask "+c.name, "%w", e.Err).WithHint("%s", e.Hint)
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return errs.E(errs.Invalid, "ask "+c.name, "%w", e).
			WithHint("name the server's authority: --ca of `runink llm provider put`, or SSL_CERT_FILE in a local run")
	}
	f := &failure{kind: unreachable, what: c.scrub(err.Error())}
	if c.program != "" { // the run's reason says why
		f.kind = starting
	}
	return f
}

// tooMuch matches how OpenAI, Azure, vLLM and llama.cpp refuse the content of one request.
var tooMuch = regexp.MustCompile(`context[ _](length|size|window)|content_filter|content_policy`)

// refusal interprets a status other than 200. What another attempt cannot change has a kind that a cluster does not try again.
func (c *client) refusal(resp *http.Response, r *request) error {
	op, status := "ask "+c.name, resp.StatusCode
	f := &failure{what: strings.TrimSpace(fmt.Sprintf("the provider answered %d %s", status, http.StatusText(status))), retryAfter: retryAfter(resp.Header)}
	if status == http.StatusUnauthorized || status == http.StatusForbidden { // the body may quote a part of the key
		why := "it does not accept the key"
		if c.key == "" {
			why = "the step has no key"
		}
		return errs.E(errs.Denied, op, "%s: %s", f, why).
			WithHint(`give the step the provider's key with @secret(PATH, as="auth"); a local run also reads %s`, keyVariable(c.task.Provider))
	}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		f.what += ", and the connection ended"
	}
	body := string(raw)
	f.said = c.scrub(messageOf(raw))
	switch {
	case status == http.StatusPaymentRequired || status == http.StatusTooManyRequests && strings.Contains(body, "insufficient_quota"):
		return errs.E(errs.Denied, op, "%s: the account has no credit left", f).WithHint("raise the account's limit at the provider, and run again")
	case status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable || status == 529: // Anthropic's "overloaded"
		f.kind, f.said = busy, ""
	case status >= 500 || status == http.StatusRequestTimeout:
		f.kind = broken
	case status == http.StatusRequestEntityTooLarge || tooMuch.MatchString(body):
		f.kind, f.what = badRow, f.what+": the row is too long for the model, or its content is filtered"
	case status == http.StatusBadRequest || status == http.StatusUnprocessableEntity:
		if f.kind = badRequest; c.adapt(r.options, f.said) {
			f.kind = adapted
		}
	default:
		return errs.E(errs.Invalid, op, "%s at %s", f, c.url).
			WithHint("check the model's name, and the provider's URL, which mostly ends in /v1")
	}
	return f
}

// messageOf returns the message of an error in OpenAI's form, or else the whole body.
func messageOf(body []byte) string {
	var e struct{ Error struct{ Message string } }
	if json.Unmarshal(body, &e) == nil && e.Error.Message != "" {
		return e.Error.Message
	}
	return strings.TrimSpace(string(body))
}

var unsupported = regexp.MustCompile(`(?i)unsupported|not support|unknown|unrecognized|not permitted|not allowed|unavailable`)

// adapt takes an option that the provider does not know out of later requests, and reports whether it found one. The
// limit on an answer's length is renamed and never dropped, because the budget depends on it.
func (c *client) adapt(sent map[string]any, said string) bool {
	for _, name := range []string{"max_tokens", "temperature", "top_logprobs", "logprobs", "stream_options", "response_format"} {
		if sent[name] == nil || !strings.Contains(said, name) || !unsupported.MatchString(said) {
			continue
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.options = maps.Clone(c.options)
		delete(c.options, name)
		switch name {
		case "max_tokens":
			c.options["max_completion_tokens"] = c.task.MaxTokens
		case "logprobs":
			delete(c.options, "top_logprobs")
		}
		return true
	}
	return false
}
