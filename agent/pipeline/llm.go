package pipeline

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

// llmCallTimeout limits one call made on behalf of a slice. The slice retries the call.
const llmCallTimeout = 15 * time.Second

// llmDialer returns one attempt's dialer for the addresses that package llmhost defines. The leader decides which
// providers the attempt may reach.
func (t pipelineSlice) llmDialer(key *apiv1.SliceKey, base egress.Dialer) func(context.Context, string) (net.Conn, bool, error) {
	leader := apiv1.NewLLMServiceClient(t.node.API())
	return func(ctx context.Context, address string) (net.Conn, bool, error) {
		if address == llmhost.Address {
			c, err := t.servePipe(func(agentEnd *net.UnixConn) error { return t.forwardLLMCall(ctx, leader, key, agentEnd) })
			return c, true, err
		}
		name, ok := llmhost.ProviderOf(address)
		if !ok {
			return nil, false, nil
		}
		c, err := t.dialProvider(ctx, leader, &apiv1.LLMRouteRequest{Key: key, Provider: name}, base)
		if errors.Is(err, errs.NotFound) { // retrying will not help
			err = errs.E(errs.Denied, "", "%w", err).WithHint("%s", errs.HintOf(err))
		}
		return c, true, err
	}
}

// servePipe creates a socket pair, runs serve on one end in the background, and returns the other end.
func (t pipelineSlice) servePipe(serve func(agentEnd *net.UnixConn) error) (net.Conn, error) {
	agentEnd, sliceEnd, err := egress.Pipe()
	if err != nil {
		return nil, err
	}
	t.node.Go(func() {
		defer agentEnd.Close()
		if err := serve(agentEnd); err != nil {
			t.Log().Debug("relayed connection closed", "err", err)
		}
	})
	return sliceEnd, nil
}

func (t pipelineSlice) forwardLLMCall(ctx context.Context, leader apiv1.LLMServiceClient, key *apiv1.SliceKey, slice net.Conn) error {
	var request json.RawMessage
	if err := json.NewDecoder(io.LimitReader(slice, llmhost.MaxMessage)).Decode(&request); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, t.node.Scaled(llmCallTimeout))
	defer cancel()
	result, err := leader.Call(ctx, &apiv1.LLMCall{Key: key, Request: request})
	if err != nil {
		f := &llmhost.Failure{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
		return json.NewEncoder(slice).Encode(llmhost.Response{Failure: f})
	}
	_, err = slice.Write(result.GetResponse())
	return err
}

func (t pipelineSlice) dialProvider(ctx context.Context, leader apiv1.LLMServiceClient, req *apiv1.LLMRouteRequest, d egress.Dialer) (net.Conn, error) {
	routeCtx, cancel := context.WithTimeout(ctx, t.node.Scaled(llmCallTimeout))
	defer cancel()
	route, err := leader.Route(routeCtx, req)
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
