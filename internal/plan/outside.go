package plan

import "strings"

// Outside is what a connector said of the URI of a source or sink.
type Outside struct {
	// Options are the keys of the annotation that are the connector's, and what it found out about the
	// other system when the plan was made.
	Options map[string]string `json:"options,omitempty"`
	// Hosts are the addresses it connects to, host:port, sorted. They may hold ${param}.
	Hosts []string `json:"hosts,omitempty"`
	// Once is true where a sink gets each row once, whatever fails; else it gets each at least once.
	Once bool `json:"once,omitempty"`
	// Resume is true of a source of which a run reads only what no earlier run of the pipeline has read.
	Resume bool `json:"resume,omitempty"`
	// Namespace and Name are the dataset's by OpenLineage's naming rules.
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name,omitempty"`
	// Retry is nil where a request that fails is not repeated.
	Retry *Retry `json:"retry,omitempty"`
}

// ConnectorMemory is what a slice with a connector gets beside its memory, in bytes.
const ConnectorMemory = 96 << 20

// Scheme is that of a URI which a connector reads or writes; "" for files and standard streams.
func Scheme(uri string) string {
	scheme, _, ok := strings.Cut(uri, "://")
	if !ok || scheme == "file" {
		return ""
	}
	return scheme
}

// Auth is the path of the secret that the block's connector or language model gets, "" without one.
func (b *Block) Auth() string {
	for _, s := range b.Secrets {
		if s.Auth {
			return s.Path
		}
	}
	return ""
}
