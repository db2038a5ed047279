// Command runink-connect-nats is the connector for nats:// URIs: subjects that a stream of NATS JetStream keeps.
//
// It reads a stream up to where it ended when the run began, or follows it, and writes each row as a message. It holds a few
// megabytes of messages in memory, however many there are.
package main

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice has no files with certificate authorities

	"github.com/runink/runink/sdk/connector"
)

// stream is the connector.
type stream struct {
	// kept stays between the publications of a run that never ends.
	kept *publisher
}

func main() { connector.Main(new(stream)) }
