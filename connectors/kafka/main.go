// Package kafka is the connector for kafka:// URIs. It supports Apache Kafka and compatible servers.
//
// A source reads each partition up to its end offset at the start of the run, or consumes the topic continuously. A
// sink writes each publication in one transaction. The connector treats each message as one JSON line; with a schema
// registry, it converts between messages and JSON lines. It uses at most 64 MiB of memory, regardless of the number
// of messages.
package kafka

import (
	"os"
	"runtime/debug"

	_ "golang.org/x/crypto/x509roots/fallback" // a slice's file system has no CA bundle

	"github.com/runink/runink/sdk/connector"
)

// kafkaConnector implements the connector.
type kafkaConnector struct {
	// cachedProducer is reused between the publications of a streaming run.
	cachedProducer *producer
}

// Main is the main function of runink-connect-kafka.
func Main() {
	if os.Getenv("GOMEMLIMIT") == "" { // a slice sets its own limit
		debug.SetMemoryLimit(64 << 20)
	}
	connector.Main(new(kafkaConnector))
}
