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

// client makes single requests: https://platform.openai.com/docs/api-reference/chat.
type client struct {
	http         *http.Client
	task         *llm.Task
	name         string // provider:model
	url, key     string
	instructions string
	timeout      time.Duration
	program      string // as in llmhost.Provider
	stated       llmhost.Options

	mu      sync.Mutex
	perByte float64        // the most input tokens that the provider has counted for a byte, and at least 1
	options map[string]any // the request without its messages; replaced, never changed
	settled bool           // the provider has answered a request, so it takes the options
}

type message struct {
	Role    string `json:"role"`
	Content string `json:"content"`
}

type usage struct {
	Input  int64 `json:"prompt_tokens"`
	Output int64 `json:"completion_tokens"`
}

type request struct {
	body    []byte
	options map[string]any
	least   int64 // input tokens that the row has with any tokenizer
	most    usage // what was reserved for it
}

// response is what is known of a request, also of one that failed.
type response struct {
	reply  *reply
	header http.Header
	usage  usage // as the provider reports it, else the most that it may charge
}

// templateTokens allows for the text that a server's chat template puts around the messages.
const templateTokens = 128

func newClient(p *llmhost.Provider, key string, t *llm.Task, setup llm.Setup) (*client, error) {
	if _, err := p.Endpoint(); err != nil {
		return nil, err
	}
	c := &client{
		task: t, name: t.Provider + ":" + t.Model, url: strings.TrimSuffix(p.URL, "/") + "/chat/completions", key: key,
		instructions: t.Instructions(), perByte: 1, program: p.Program, stated: p.Options,
		timeout: cmp.Or(p.Timeout, clock(max(setup.TimeScale, 1)).of(llmhost.DefaultTimeout)),
		options: map[string]any{
			"model": t.Model, "max_tokens": t.MaxTokens, "temperature": 0, "logprobs": true,
			"top_logprobs": 1, // llama.cpp sends 20 without this, and no probabilities with 0
			"response_format": map[string]any{
				"type": "json_schema", "json_schema": map[string]any{"name": "answer", "strict": llm.Strict(t.Output), "schema": llm.Schema(t.Output)},
			},
		},
	}
	if strings.ContainsFunc(key, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, errs.E(errs.Invalid, "ask "+c.name, "the key has a character that is not printable ASCII").
			WithHint("store only the key itself, on one line")
	}
	if p.Stream {
		c.options["stream"], c.options["stream_options"] = true, map[string]any{"include_usage": true}
	}
	for name, value := range p.Options {
		if c.options[name] = value; string(value) == "null" {
			delete(c.options, name)
		}
	}
	if c.options["logprobs"] == nil || string(p.Options["logprobs"]) == "false" {
		delete(c.options, "top_logprobs")
	}
	// Without a limit, slow handshakes make the transport open more connections than a node allows a slice.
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
			return nil, errs.E(errs.Invalid, "ask "+c.name, "the provider's certificate authority is not PEM")
		}
	}
	// A redirect would send rows to an address that nobody has named.
	c.http = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return c, nil
}

// request encodes a conversation.
func (c *client) request(messages []message) (*request, error) {
	c.mu.Lock()
	options := c.options
	c.mu.Unlock()
	all := maps.Clone(options)
	all["messages"] = messages
	body, err := json.Marshal(all)
	return &request{body: body, options: options, least: leastTokens(messages[1].Content)}, errs.Wrap("encode request", err)
}

// smallestContext is fewer tokens than any server cuts a prompt to. A lower count means something else, such as a cache.
const smallestContext = 1000

// leastTokens is a number of tokens that a text has with the usual tokenizers: none joins words, and few tokens have 16
// bytes of letters. A server that counts fewer has dropped a part, as Ollama does with a prompt beyond its context.
func leastTokens(text string) (n int64) {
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

// bound returns the most tokens that a request can take. A token has at least one byte.
func (c *client) bound(r *request) usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return usage{int64(math.Ceil(float64(len(r.body))*c.perByte)) + templateTokens, int64(c.task.MaxTokens)}
}

// learn raises later reservations if a provider has counted more than one, as a gateway does that adds a prompt of its own.
func (c *client) learn(r *request, counted usage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settled = true
	if counted.Input > r.most.Input {
		c.perByte = max(c.perByte, float64(counted.Input)/float64(len(r.body)))
	}
}

// do sends a request.
//
// Errors: *failure if another try or another row may do better.
func (c *client) do(ctx context.Context, r *request) (res response, err error) {
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(limited, trace), http.MethodPost, c.url, bytes.NewReader(r.body))
	if err != nil {
		return res, errs.E(errs.Invalid, "ask "+c.name, "%w", err)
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
				res.usage = r.most // the model behind the gateway may have answered
			}
			return res, c.refusal(resp, r)
		}
		var done *completion
		if done, err = c.read(resp); err == nil {
			res.reply, res.usage = done.reply(c.task.Label), done.usageOr(r.most)
			res.reply.Usage = res.usage
			c.learn(r, res.usage)
			if n := res.usage.Input; n >= smallestContext && n < r.least {
				return res, &failure{kind: badRow, what: "the row is too long for the model's context, and the provider has cut it"}
			}
			return res, nil
		}
	}
	if connected.Load() {
		res.usage = r.most
	}
	_, known := errors.AsType[*failure](err)
	switch {
	case ctx.Err() != nil:
		return res, context.Cause(ctx)
	case !connected.Load():
		return res, c.unreachable(err)
	case limited.Err() != nil:
		return res, &failure{kind: timedOut, what: "no complete answer came within " + c.timeout.String()}
	case known:
		return res, err
	}
	return res, &failure{kind: broken, what: "the connection ended before the answer did", said: c.scrub(err.Error())}
}
