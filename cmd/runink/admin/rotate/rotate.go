// Package rotate replaces a running cluster's node CA, root CA and secrets key, and updates the client context to
// match.
//
// Every step is idempotent, so an interrupted rotation is completed by running it again. A root CA's key never
// leaves the operator's machine.
package rotate

import (
	"io"
	"time"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/apiclient"
)

// Rotator rotates the keys of one context's cluster. It is not safe for concurrent use.
type Rotator struct {
	API *apiclient.Client
	// Name is the name of Context in Config. BeginRoot reloads Config and Context.
	Config  *clientconfig.Config
	Name    string
	Context *clientconfig.Context

	Timeout  time.Duration // how long to wait for the nodes to receive new certificates
	Progress io.Writer
}
