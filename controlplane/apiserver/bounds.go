package apiserver

import (
	"context"

	"buf.build/go/protovalidate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
)

// What a control node does at once for callers over gRPC. Those of REST and of the page pass the limits of HTTP first.
const (
	// callsOfHerd are all calls of one herd, with streams that follow events or logs.
	callsOfHerd = 1024
	// requestsOfHerd are those of them whose request is in memory or may still arrive.
	requestsOfHerd = 128
	// largeRequests are those that take more than bounded.Large when they are decoded. The others wait.
	largeRequests, largeRequestsEach = 4, 1
)

// boundedServer returns what registers services so that no request is decoded before its size is known.
func boundedServer(gs *grpc.Server, sender func(context.Context) string) bounded.Registrar {
	return bounded.Registrar{
		Server: gs, Places: bounded.NewPlaces(largeRequests, largeRequestsEach), Owner: sender,
		Status: func(err error) error { return apiclient.Status(err, nil) },
	}
}

// newValidator stops at the first violation, because each element of a long list can be one.
func newValidator() (protovalidate.Validator, error) {
	return protovalidate.New(protovalidate.WithFailFast())
}

// sender is the share of the caller of an RPC that has not passed the router yet. All strangers have the same.
func (r *router) sender(ctx context.Context) string {
	md, _ := metadata.FromIncomingContext(ctx)
	p, _, err := r.auth.caller(ctx, md)
	if err != nil {
		return service.Caller{}.Share()
	}
	return p.Share()
}

type receivedKey struct{}

// admit counts the call of an API key or a session until ctx ends, or refuses it.
func (r *router) admit(ctx context.Context, p service.Caller, method string) (context.Context, error) {
	refuse := func(limit int, what string) error {
		return apiclient.Status(errs.E(errs.Unavailable, method, "%s has %d %s in progress on this control node", p.Share(), limit, what).
			WithHint("try again when some have ended"), nil)
	}
	call, ok := r.calls.TryTake(p.Share())
	if !ok {
		return nil, refuse(callsOfHerd, "calls and streams")
	}
	request, ok := r.requests.TryTake(p.Share())
	if !ok {
		call()
		return nil, refuse(requestsOfHerd, "requests")
	}
	context.AfterFunc(ctx, func() { request(); call() })
	return context.WithValue(ctx, receivedKey{}, request), nil
}

// received says that nothing more arrives for a stream, and that its request was small.
func received(ctx context.Context) {
	if give, ok := ctx.Value(receivedKey{}).(func()); ok {
		give()
	}
}
