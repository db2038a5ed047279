// Package nats is the connector for nats:// URIs, which name subjects stored in NATS JetStream
// streams.
//
// A source reads a stream up to its last message at the start of the run, or consumes the stream continuously. A
// sink writes each row as one message. The connector holds only a few megabytes of messages in memory, regardless of
// the number of messages.
package nats

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice's file system has no CA bundle

	"github.com/runink/runink/sdk/connector"
)

// natsConnector implements the connector.
type natsConnector struct {
	// cachedPublisher is reused between the publications of a streaming run.
	cachedPublisher *publisher
}

// Main is the main function of runink-connect-nats.
func Main() { connector.Main(new(natsConnector)) }
