package agent

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// llmCallTimeout bounds one call for a slice, which repeats it.
const llmCallTimeout = 15 * time.Second

// llmDialer answers the addresses of package llmhost for one attempt. The leader decides what the attempt may reach.
func (t *attempt) llmDialer(key *apiv1.SliceKey, base egress.Dialer) func(context.Context, string) (net.Conn, bool, error) {
	leader := apiv1.NewLLMServiceClient(t.a.cfg.API)
	return func(ctx context.Context, address string) (net.Conn, bool, error) {
		if address == llmhost.Address {
			c, err := t.served(func(own *net.UnixConn) error { return t.passLLMCall(ctx, leader, key, own) })
			return c, true, err
		}
		name, ok := llmhost.ProviderOf(address)
		if !ok {
			return nil, false, nil
		}
		c, err := t.dialProvider(ctx, leader, &apiv1.LLMRouteRequest{Key: key, Provider: name}, base)
		if errors.Is(err, errs.NotFound) { // asking again will not help
			err = errs.E(errs.Denied, "", "%w", err).WithHint("%s", errs.HintOf(err))
		}
		return c, true, err
	}
}

// served returns a connection whose other end serve has.
func (t *attempt) served(serve func(own *net.UnixConn) error) (net.Conn, error) {
	own, other, err := egress.Pipe()
	if err != nil {
		return nil, err
	}
	t.a.wg.Go(func() {
		defer own.Close()
		if err := serve(own); err != nil {
			t.log.Debug("a connection of an @llm step has ended", "err", err)
		}
	})
	return other, nil
}

func (t *attempt) passLLMCall(ctx context.Context, leader apiv1.LLMServiceClient, key *apiv1.SliceKey, slice net.Conn) error {
	var request json.RawMessage
	if err := json.NewDecoder(io.LimitReader(slice, llmhost.MaxMessage)).Decode(&request); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, t.a.scaled(llmCallTimeout))
	defer cancel()
	result, err := leader.Call(ctx, &apiv1.LLMCall{Key: key, Request: request})
	if err != nil {
		f := &llmhost.Failure{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
		return json.NewEncoder(slice).Encode(llmhost.Response{Failure: f})
	}
	_, err = slice.Write(result.GetResponse())
	return err
}

func (t *attempt) dialProvider(ctx context.Context, leader apiv1.LLMServiceClient, req *apiv1.LLMRouteRequest, d egress.Dialer) (net.Conn, error) {
	asking, cancel := context.WithTimeout(ctx, t.a.scaled(llmCallTimeout))
	defer cancel()
	route, err := leader.Route(asking, req)
	if err != nil {
		return nil, err
	}
	if route.GetAddress() == "" {
		return t.dialModelJob(ctx, req)
	}
	d.Hosts, d.Rules = []string{route.GetAddress()}, nil
	for _, r := range route.GetAllowed() {
		d.Rules = append(d.Rules, egress.Rule(r))
	}
	return d.Dial(ctx, route.GetAddress())
}
