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
	raw, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		f.what += ", and the connection ended"
	}
	body, said := string(raw), c.scrub(messageOf(raw))
	if status == http.StatusForbidden && c.adapt(r.options, said) {
		f.kind = adapted
		return f
	}
	if status == http.StatusUnauthorized || status == http.StatusForbidden { // the body may quote a part of the key
		why := "it does not accept the key"
		if c.key == "" {
			why = "the step has no key"
		}
		return errs.E(errs.Denied, op, "%s: %s", f, why).
			WithHint(`give the step the provider's key with @secret(PATH, as="auth"); a local run also reads %s`, keyVariable(c.task.Provider))
	}
	f.said = said
	switch {
	case status == http.StatusPaymentRequired || status == http.StatusTooManyRequests && strings.Contains(body, "insufficient_quota") ||
		status == http.StatusBadRequest && strings.HasPrefix(said, "Your credit balance is too low"): // Anthropic
		return errs.E(errs.Denied, op, "%s: the account has no credit left", f).WithHint("raise the account's limit at the provider, and run again")
	case status == http.StatusTooManyRequests && strings.HasPrefix(said, "Request too large"):
		f.kind, f.what = badRow, f.what+": the request has more tokens than the account may use in a minute"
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

// optional are the keys that a request can do without, and how providers name them when they refuse one. max_tokens has
// another name with some, and is never dropped, because the budget depends on it.
var optional = []struct {
	key   string
	named *regexp.Regexp
}{
	{"max_tokens", regexp.MustCompile(`(?is)max_completion_tokens|max_tokens.*(` + unsupported + `)|(` + unsupported + `).*max_tokens`)},
	{"temperature", regexp.MustCompile(`(?i)temperature`)},
	{"top_logprobs", regexp.MustCompile(`(?i)top_logprobs`)},
	{"logprobs", regexp.MustCompile(`(?i)log.?prob`)},
	{"stream_options", regexp.MustCompile(`(?i)stream_options`)},
	{"response_format", regexp.MustCompile(`(?i)response.format|json_schema`)},
}

const unsupported = `unsupported|not support|unknown|unrecognized|not permitted|not allowed|unavailable|deprecated`

// quotedRequest matches from where a message repeats the request, which names every option.
var quotedRequest = regexp.MustCompile(`(?s)\{\s*\\?["'](logprobs|max_tokens|max_completion_tokens|messages|model)\\?["']\s*:.*`)

// adapt takes an option that a refusal names out of later requests, and reports whether it found one. An option stays if
// the provider's settings state it, or if a request was answered with it: then the word came from a row.
func (c *client) adapt(sent map[string]any, said string) bool {
	said = quotedRequest.ReplaceAllString(said, "")
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range optional {
		if sent[o.key] == nil || c.stated[o.key] != nil || c.settled && c.options[o.key] != nil || !o.named.MatchString(said) {
			continue
		}
		c.options = maps.Clone(c.options)
		delete(c.options, o.key)
		switch o.key {
		case "max_tokens":
			c.options["max_completion_tokens"] = c.task.MaxTokens
		case "logprobs":
			delete(c.options, "top_logprobs")
		}
		return true
	}
	return false
}
