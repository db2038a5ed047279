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

// failure is the error for a request that produced no reply.
type failure struct {
	kind            failureKind
	summary         string // never contains row data or the API key
	providerMessage string // the provider's error message, with the API key removed
	retryAfter      time.Duration
}

type failureKind int

const (
	broken        failureKind = iota // the server or the connection failed
	timedOut                         // the answer took too long
	unreachable                      // nothing was sent
	starting                         // the provider's program is not listening yet
	busy                             // the provider is not accepting more requests right now
	optionDropped                    // the provider does not support an option, so the next request omits it
	badRow                           // the provider will never accept this row
	badRequest                       // the provider rejected the request; it is unknown whether the row is the cause
)

// Error implements error.
func (f *failure) Error() string { return f.summary }

const maxMessageLen = 500

// scrub removes the API key from a provider's message and truncates the message.
func (c *client) scrub(msg string) string {
	if c.key != "" {
		msg = strings.ReplaceAll(msg, c.key, "***")
	}
	return strings.ToValidUTF8(msg[:min(len(msg), maxMessageLen)], "")
}

func (c *client) connectError(err error) error {
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return errs.E(errs.Denied, "query "+c.name, "%w", e.Err).WithHint("%s", e.Hint)
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return errs.E(errs.Invalid, "query "+c.name, "%w", e).
			WithHint("specify the server's CA certificate with `runink llm provider put --ca`, or with SSL_CERT_FILE in a local run")
	}
	f := &failure{kind: unreachable, summary: c.scrub(err.Error())}
	if c.program != "" { // the run's status already explains why the program is not up
		f.kind = starting
	}
	return f
}

// rowRejection matches the errors with which OpenAI, Azure, vLLM and llama.cpp reject the content of a single
// request.
var rowRejection = regexp.MustCompile(`context[ _](length|size|window)|content_filter|content_policy`)

// statusError converts a response with a status other than 200 into an error. Permanent failures get an error kind
// that the cluster does not retry.
func (c *client) statusError(resp *http.Response, r *request) error {
	op, status := "query "+c.name, resp.StatusCode
	f := &failure{summary: strings.TrimSpace(fmt.Sprintf("the provider returned %d %s", status, http.StatusText(status))), retryAfter: retryAfter(resp.Header)}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		f.summary += ", and the connection closed"
	}
	body, msg := string(raw), c.scrub(errorMessage(raw))
	if status == http.StatusForbidden && c.dropRejectedOption(r.options, msg) {
		f.kind = optionDropped
		return f
	}
	if lacksCredit(status, body) {
		return errs.E(errs.Denied, op, "%s: the account has no credit left", f).WithHint("raise the account's limit with the provider, and run the pipeline again")
	}
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return c.deniedError(op, f, status, body)
	}
	f.providerMessage = msg
	switch {
	case status == http.StatusTooManyRequests && strings.HasPrefix(msg, "Request too large"):
		f.kind, f.summary = badRow, f.summary+": the request exceeds the account's limit of tokens per minute"
	case status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable || status == 529: // Anthropic's "overloaded"
		f.kind = busy
	case status >= 500 || status == http.StatusRequestTimeout:
		f.kind = broken
	case status == http.StatusRequestEntityTooLarge || rowRejection.MatchString(body):
		f.kind, f.summary = badRow, f.summary+": the row is too long for the model, or a content filter blocked it"
	case status == http.StatusBadRequest || status == http.StatusUnprocessableEntity:
		f.kind = badRequest
		if c.dropRejectedOption(r.options, f.providerMessage) {
			f.kind = optionDropped
		}
	default:
		return errs.E(errs.Invalid, op, "%s at %s", f, c.url).
			WithHint("check the model name and the provider's URL, which usually ends in /v1")
	}
	return f
}

// deniedError omits the response's body, which may quote part of the API key.
func (c *client) deniedError(op string, f *failure, status int, body string) error {
	// Azure API Management uses this status for quotas.
	if status == http.StatusForbidden && strings.Contains(strings.ToLower(body), "quota") {
		return errs.E(errs.Denied, op, "%s: a quota is exhausted", f).
			WithHint("raise the quota or wait until it is renewed, and run the pipeline again; the answers so far are cached")
	}
	reason := "the API key was rejected"
	if c.key == "" {
		reason = "the step has no API key"
	}
	hint := fmt.Sprintf(`pass the provider's API key to the step with @secret(PATH, as="auth"); a local run also reads %s`, keyVariable(c.task.Provider))
	if status == http.StatusForbidden {
		reason, hint = reason+", or the account lacks a permission or quota", "check the account's permissions and quotas, or "+hint
	}
	return errs.E(errs.Denied, op, "%s: %s", f, reason).WithHint("%s", hint)
}

// anthropicCredit matches only the start of a message, or of the part after a gateway's prefix, because the rest may
// quote a row.
var anthropicCredit = regexp.MustCompile(`^(Provider returned error: )?Your credit balance is too low`)

// lacksCredit reports whether a response says that the account must be paid for, or its spending limit raised.
func lacksCredit(status int, body string) bool {
	switch status {
	case http.StatusBadRequest:
		return anthropicCredit.MatchString(errorMessage([]byte(body)))
	case http.StatusForbidden, http.StatusTooManyRequests:
		return strings.Contains(body, "insufficient_quota") || strings.Contains(body, "used all available credits") // OpenAI and xAI
	}
	return status == http.StatusPaymentRequired
}

// errorMessage returns the message from an error body in OpenAI's format, or the entire body if it has another
// format. OpenRouter has a fixed message, and adds the body that it has received from the model's provider.
func errorMessage(body []byte) string {
	var e struct {
		Error struct {
			Message  string
			Metadata json.RawMessage
		}
	}
	if json.Unmarshal(body, &e) != nil || e.Error.Message == "" {
		return strings.TrimSpace(string(body))
	}
	var metadata struct{ Raw json.RawMessage }
	if json.Unmarshal(e.Error.Metadata, &metadata) != nil || metadata.Raw == nil {
		return e.Error.Message
	}
	var text string
	if json.Unmarshal(metadata.Raw, &text) != nil {
		text = string(metadata.Raw)
	}
	return strings.TrimSuffix(e.Error.Message+": "+errorMessage([]byte(text)), ": ")
}

// optionalKeys lists the request keys that can be dropped, each with a pattern that matches a provider's error about
// that key. max_tokens is never dropped, because the budget depends on it. It is renamed to max_completion_tokens
// instead, which some providers require.
var optionalKeys = []struct {
	key   string
	named *regexp.Regexp
}{
	{"max_tokens", regexp.MustCompile(`(?is)max_completion_tokens|max_tokens.*(` + unsupported + `)|(` + unsupported + `).*max_tokens`)},
	{"temperature", regexp.MustCompile(`(?i)temperature`)},
	{"top_logprobs", regexp.MustCompile(`(?i)top_logprobs`)},
	{"logprobs", regexp.MustCompile(`(?i)log.?prob`)},
	{"stream_options", regexp.MustCompile(`(?i)stream_options`)},
	{"response_format", namesFormat},
}

// namesFormat includes Anthropic's names for the option, which gateways pass on in its errors.
var namesFormat = regexp.MustCompile(`(?i)response.format|json_schema|output_config\.format|output_format`)

const unsupported = `unsupported|not support|unknown|unrecognized|not permitted|not allowed|unavailable|deprecated`

// quotedRequest matches the part of an error message that echoes the request, from the start of the echo to the end
// of the message. The echo mentions every option, so dropRejectedOption must ignore it.
var quotedRequest = regexp.MustCompile(`(?s)\{\s*\\?["'](logprobs|max_tokens|max_completion_tokens|messages|model)\\?["']\s*:.*`)

// dropRejectedOption looks for an option that the provider's error message mentions, and removes it from later
// requests. It reports whether it found such an option. An option is kept in two cases:
//   - The provider's settings specify it explicitly.
//   - The provider has already answered a request with the option, so it supports the option. The message then
//     contains the option's name only because it quotes a row.
func (c *client) dropRejectedOption(sent map[string]any, msg string) bool {
	msg = quotedRequest.ReplaceAllString(msg, "")
	c.mu.Lock()
	defer c.mu.Unlock()
	if namesFormat.MatchString(msg) && c.dropRanges(sent) {
		return true
	}
	for _, o := range optionalKeys {
		if sent[o.key] == nil || c.providerOptions[o.key] != nil || c.optionsAccepted && c.options[o.key] != nil || !o.named.MatchString(msg) {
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
