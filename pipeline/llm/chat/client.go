package chat

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm"
)

// client sends individual chat completion requests. See https://platform.openai.com/docs/api-reference/chat.
type client struct {
	http            *http.Client
	task            *llm.Task
	name            string // provider:model
	url, key        string
	instructions    string
	timeout         time.Duration
	program         string // set if the cluster runs the provider's server; see llmhost.Provider
	providerOptions llmhost.Options

	mu              sync.Mutex
	tokensPerByte   float64        // highest ratio of input tokens to bytes that the provider has reported; at least 1
	writesCache     bool           // the provider has charged for writing to its prompt cache
	options         map[string]any // the request body without messages; copy-on-write
	optionsAccepted bool           // the provider has answered a request, so it accepts the options
}

type message struct {
	Role    string `json:"role"`
	Content string `json:"content"`
}

type usage struct {
	Input  int64 `json:"prompt_tokens"`
	Output int64 `json:"completion_tokens"`
	// CacheWrites is the part of Input that the provider has written to its prompt cache.
	CacheWrites int64 `json:"cache_write_tokens,omitempty"`
}

// cost counts a cache write as 1.25 input tokens, which is what OpenAI and Anthropic charge.
func (u usage) cost(price llmhost.Price) int64 {
	return price.Cost(u.Input+(u.CacheWrites+3)/4, u.Output)
}

func (u usage) plus(other usage) usage {
	return usage{u.Input + other.Input, u.Output + other.Output, u.CacheWrites + other.CacheWrites}
}

type request struct {
	body           []byte
	options        map[string]any
	minInputTokens int64 // lower bound on the row's input tokens with any tokenizer
	reserved       usage // upper bound on usage, which is reserved from the budget
}

// response holds what is known about the outcome of a request, even if it failed.
type response struct {
	reply  *reply
	header http.Header
	usage  usage // as reported by the provider, or otherwise the most that it may charge
}

// templateTokens is an allowance for the text that a server's chat template adds around the messages.
const templateTokens = 128

func newClient(p *llmhost.Provider, key string, t *llm.Task, setup llm.Setup) (*client, error) {
	if _, err := p.Endpoint(); err != nil {
		return nil, err
	}
	c := &client{
		task: t, name: t.Provider + ":" + t.Model, url: strings.TrimSuffix(p.URL, "/") + "/chat/completions", key: key,
		instructions: t.Instructions(), tokensPerByte: 1, program: p.Program, providerOptions: p.Options,
		timeout: cmp.Or(p.Timeout, max(setup.TimeScale, 1).Apply(llmhost.DefaultTimeout)),
		options: map[string]any{
			"model": t.Model, "max_tokens": t.MaxTokens, "temperature": 0, "logprobs": true,
			"top_logprobs":    1, // llama.cpp returns 20 by default, and no probabilities at all for 0
			"response_format": newResponseFormat(t.Output),
		},
	}
	if strings.ContainsFunc(key, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, errs.E(errs.Invalid, "query "+c.name, "the API key contains a character that is not printable ASCII").
			WithHint("store only the key itself, on one line")
	}
	if p.Stream {
		c.options["stream"], c.options["stream_options"] = true, map[string]any{"include_usage": true}
	}
	for name, value := range p.Options {
		c.options[name] = value
		if string(value) == "null" {
			delete(c.options, name)
		}
	}
	if c.options["logprobs"] == nil || string(p.Options["logprobs"]) == "false" {
		delete(c.options, "top_logprobs")
	}
	// Without a limit, slow handshakes make the transport open more connections than a node allows for one slice.
	transport := &http.Transport{MaxConnsPerHost: maxRequests, MaxIdleConnsPerHost: maxRequests, IdleConnTimeout: time.Minute, ForceAttemptHTTP2: true}
	if setup.Dial != nil {
		transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return setup.Dial(ctx, network, llmhost.ProviderAddress(p.Target()))
		}
	} else {
		transport.Proxy = http.ProxyFromEnvironment
	}
	if p.CA != "" {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(p.CA)) {
			return nil, errs.E(errs.Invalid, "query "+c.name, "the provider's CA certificate is not valid PEM")
		}
	}
	// Do not follow redirects, which would send rows to an address that the user did not configure.
	c.http = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return c, nil
}

// request encodes a conversation.
func (c *client) request(messages []message) (*request, error) {
	c.mu.Lock()
	options := c.options
	c.mu.Unlock()
	fields := maps.Clone(options)
	fields["messages"] = messages
	body, err := json.Marshal(fields)
	return &request{body: body, options: options, minInputTokens: minTokens(messages[1].Content)}, errs.Wrap("encode request", err)
}

// smallestContext is a lower bound on any server's context window, in tokens. A truncated prompt therefore has at
// least this many tokens. If a server reports fewer input tokens, the count is low for another reason, such as a
// prompt cache.
const smallestContext = 1000

// minTokens returns a lower bound on the number of tokens in text. It counts one token for every 16 bytes of letters
// in each word, rounded up, because common tokenizers never merge words into one token and few tokens are that long.
// If a server reports fewer tokens than this bound, it has dropped part of the prompt, as Ollama does when a prompt
// exceeds its context window.
func minTokens(text string) (n int64) {
	for word := range strings.FieldsSeq(text) {
		letters := 0
		for _, r := range word {
			if unicode.IsLetter(r) || unicode.IsDigit(r) {
				letters += utf8.RuneLen(r)
			}
		}
		n += int64(letters+15) / 16
	}
	return n
}

// usageLimit returns the maximum number of tokens that a request can use. It assumes that a token covers at least
// one byte.
func (c *client) usageLimit(r *request) usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := usage{Input: int64(math.Ceil(float64(len(r.body))*c.tokensPerByte)) + templateTokens, Output: int64(c.task.MaxTokens)}
	if c.writesCache {
		limit.CacheWrites = limit.Input
	}
	return limit
}

// observeUsage increases future reservations if the provider counted more input tokens than were reserved. This
// happens with a gateway that adds its own prompt.
func (c *client) observeUsage(r *request, counted usage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.optionsAccepted = true
	c.writesCache = c.writesCache || counted.CacheWrites > 0
	if counted.Input > r.reserved.Input {
		c.tokensPerByte = max(c.tokensPerByte, float64(counted.Input)/float64(len(r.body)))
	}
}

// do sends a request.
//
// Errors: *failure if a retry, or a request for a different row, may still succeed. Any other error is permanent.
func (c *client) do(ctx context.Context, r *request) (res response, err error) {
	timeoutCtx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(timeoutCtx, trace), http.MethodPost, c.url, bytes.NewReader(r.body))
	if err != nil {
		return res, errs.E(errs.Invalid, "query "+c.name, "%w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	if c.key != "" {
		req.Header.Set("Authorization", "Bearer "+c.key)
	}
	resp, err := c.http.Do(req)
	if err == nil {
		defer resp.Body.Close()
		res.header = resp.Header
		if resp.StatusCode != http.StatusOK {
			if resp.StatusCode == http.StatusBadGateway || resp.StatusCode == http.StatusGatewayTimeout {
				res.usage = r.reserved // the model behind the gateway may have answered and charged for it
			}
			return res, c.statusError(resp, r)
		}
		var result *completion
		if result, err = c.read(resp); err == nil {
			res.reply, res.usage = result.reply(c.task.Label), result.usageOr(r.reserved)
			res.reply.Usage = res.usage
			c.observeUsage(r, res.usage)
			if n := res.usage.Input; n >= smallestContext && n < r.minInputTokens {
				return res, &failure{kind: badRow, summary: "the row is too long for the model's context, and the provider truncated it"}
			}
			return res, nil
		}
	}
	if connected.Load() {
		res.usage = r.reserved
	}
	_, isFailure := errors.AsType[*failure](err)
	switch {
	case ctx.Err() != nil:
		return res, context.Cause(ctx)
	case !connected.Load():
		return res, c.connectError(err)
	case timeoutCtx.Err() != nil:
		return res, &failure{kind: timedOut, summary: "no complete answer received within " + c.timeout.String()}
	case isFailure:
		return res, err
	}
	return res, &failure{kind: broken, summary: "the connection closed before the answer was complete", providerMessage: c.scrub(err.Error())}
}
