// Package push is the connector for push:// URIs, which receive rows that clients send by HTTP.
//
// A request succeeds only after a checkpoint with all of its rows has been committed. The checkpoint also holds the
// recent idempotency keys, so a retry adds no rows, even after a crash. In a local run, the connector is an HTTP
// server. In a cluster, the API server authenticates the requests and relays them (see package pushrelay).
package push

import (
	"context"
	"io"
	"os"

	"github.com/runink/runink/sdk/connector"
)

// pushConnector implements the connector.
type pushConnector struct{}

// Main is the main function of runink-connect-push.
func Main() { connector.Main(pushConnector{}) }

// Stream implements connector.Streamer.
func (pushConnector) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	p, err := parseEndpoint(e)
	switch {
	case err != nil:
		return err
	case feed.Temporary:
		return connector.Invalid("add --state DIR", "pushed rows cannot be made durable, because this run keeps no checkpoints")
	case feed.Copy > 0:
		return feed.Idle(ctx)
	}
	in, err := newInbox(p, feed)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	go func() { fail(in.run(ctx)) }()
	if os.Getenv(connector.EgressEnv) != "" {
		fail(serveRelay(ctx, in))
	} else {
		fail(serveHTTP(ctx, in, e.Auth))
	}
	<-in.closed
	return context.Cause(ctx)
}

// Splits implements connector.Source. There are no rows to sample, so the only split is empty.
func (pushConnector) Splits(_ context.Context, e connector.Endpoint) ([]connector.Split, error) {
	return []connector.Split{{Name: e.URI}}, nil
}

// Read implements connector.Source.
func (pushConnector) Read(context.Context, connector.Endpoint, connector.Split, io.Writer) error {
	return nil
}

// Types implements connector.Typed.
func (pushConnector) Types(_ context.Context, e connector.Endpoint) ([]connector.Column, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	if len(p.columns) == 0 {
		return nil, connector.Invalid("add a contract, or "+columnsHint, "the columns of pushed rows must be declared")
	}
	return p.columns, nil
}
