// Command runink-connect-kafka is the connector for kafka:// URIs: Apache Kafka and what speaks its protocol.
//
// It reads each partition of a topic up to where it ended when the run began, or follows it. It writes each
// publication in one transaction. It knows JSON lines only as far as a message is one; with a schema registry, it turns messages into such
// lines and back. It keeps within 64 MiB of memory, however many messages there are.
package main

import (
	"os"
	"runtime/debug"

	_ "golang.org/x/crypto/x509roots/fallback" // a slice has no files with certificate authorities

	"github.com/runink/runink/sdk/connector"
)

// queue is the connector.
type queue struct {
	// kept stays between the publications of a run that never ends.
	kept *producer
}

func main() {
	if os.Getenv("GOMEMLIMIT") == "" { // a slice sets it, too
		debug.SetMemoryLimit(64 << 20)
	}
	connector.Main(new(queue))
}
