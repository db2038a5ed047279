package chat

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// A slice repeats a call every leaderPause while the cluster has no leader, for at most leaderPatience.
const (
	leaderPause    = 500 * time.Millisecond
	leaderPatience = 2 * time.Minute
)

// node is the host of a slice.
type node struct {
	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	clock clock
}

func (n *node) call(ctx context.Context, req llmhost.Request) (*llmhost.Response, error) {
	for began := time.Now(); ; {
		resp, err := n.exchange(ctx, req)
		if err != nil { // the agent is gone, and the slice's connections with it
			return nil, errs.E(errs.Unavailable, "call the node", "%w", err)
		}
		if resp.Failure == nil {
			return resp, nil
		}
		kind, _ := errs.ParseKind(resp.Failure.Kind)
		err = errs.E(kind, "", "%s", resp.Failure.Message).WithHint("%s", resp.Failure.Hint)
		if !isPassing(err) || time.Since(began) > n.clock.of(leaderPatience) {
			return nil, err
		}
		if err := sleep(ctx, n.clock.of(leaderPause)); err != nil {
			return nil, err
		}
	}
}

func (n *node) exchange(ctx context.Context, req llmhost.Request) (*llmhost.Response, error) {
	c, err := n.dial(ctx, "tcp", llmhost.Address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err := json.NewEncoder(c).Encode(req); err != nil {
		return nil, err
	}
	resp := &llmhost.Response{}
	return resp, json.NewDecoder(io.LimitReader(c, llmhost.MaxMessage)).Decode(resp)
}

var errNoAnswer = errs.E(errs.Internal, "call the node", "its response does not fit the request")

func (n *node) provider(ctx context.Context, name string) (*llmhost.Provider, string, error) {
	resp, err := n.call(ctx, llmhost.Request{Provider: name})
	if err != nil {
		return nil, "", err
	}
	if resp.Provider == nil {
		return nil, "", errNoAnswer
	}
	return resp.Provider, "", nil
}

func (n *node) hold(ctx context.Context, c llmhost.Claim) (llmhost.Grant, error) {
	resp, err := n.call(ctx, llmhost.Request{Claim: &c})
	if err != nil {
		return llmhost.Grant{}, err
	}
	if resp.Grant == nil {
		return llmhost.Grant{}, errNoAnswer
	}
	return *resp.Grant, nil
}

// fitting returns how many of the first entries go into one call.
func fitting(entries []llmhost.Entry) int {
	size := 0
	for i, e := range entries {
		if size += 128 + len(e.Value) + 32*len(e.Subjects); size > llmhost.MaxValue && i > 0 {
			return i
		}
	}
	return len(entries)
}

func (n *node) lookup(ctx context.Context, entries []llmhost.Entry) (found [][]byte, err error) {
	for len(entries) > 0 {
		asked := entries[:fitting(entries)]
		resp, err := n.call(ctx, llmhost.Request{Lookup: asked})
		if err != nil {
			return nil, err
		}
		if len(resp.Found) == 0 || len(resp.Found) > len(asked) {
			return nil, errNoAnswer
		}
		for _, value := range resp.Found {
			if string(value) == "null" {
				value = nil
			}
			found = append(found, value)
		}
		entries = entries[len(resp.Found):]
	}
	return found, nil
}

func (n *node) store(ctx context.Context, entries []llmhost.Entry) error {
	for len(entries) > 0 {
		count := fitting(entries)
		if _, err := n.call(ctx, llmhost.Request{Store: entries[:count]}); err != nil {
			return err
		}
		entries = entries[count:]
	}
	return nil
}

func (*node) close() error { return nil }

func (*node) priceHint(provider, model string) string {
	return llmhost.PriceHint(provider, model)
}
