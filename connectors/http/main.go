// Package http is the connector for http:// and https:// URIs.
//
// A source reads the response to one GET request. A sink sends a run's output as the body of one POST or PUT
// request. If the sink's URI references columns, it sends one PUT request per column value. Bodies are streamed and
// never held in memory.
package http

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice's file system has no CA bundle

	"github.com/runink/runink/sdk/connector"
)

// Main is the main function of runink-connect-http.
func Main() { connector.Main(&httpConnector{initialBackoff: initialBackoff}) }
