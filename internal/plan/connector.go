package plan

import (
	"slices"
	"strings"
)

// ConnectorInfo is the information that a connector returned at compile time about the URI of a source or sink.
type ConnectorInfo struct {
	// Options holds the connector-specific arguments of the annotation, plus anything the connector discovered about
	// the external system at compile time.
	Options map[string]string `json:"options,omitempty"`
	// Hosts lists the addresses that the connector connects to, as sorted host:port strings. They may contain
	// ${param}.
	Hosts []string `json:"hosts,omitempty"`
	// Audience is that of the identity tokens which a cluster issues to the connector.
	Audience string `json:"audience,omitempty"`
	// ExactlyOnce is true if each row is delivered to the sink exactly once, even after a failure. Otherwise
	// delivery is at-least-once.
	ExactlyOnce bool `json:"once,omitempty"`
	// Resume is true if the source is read incrementally: a run skips what earlier runs of the pipeline have read.
	Resume bool `json:"resume,omitempty"`
	// Deletes is set for a sink with mode=upsert.
	Deletes Deletion `json:"deletes,omitempty"`
	// The following fields are set by SetReplacements. IsReplaceable is true if --reread replaces the sink's rows, and
	// Doubt is as in Replacement. WriterParams names the parameters that select the rows of a batch.
	IsReplaceable bool     `json:"replaceable,omitempty"`
	Doubt         string   `json:"doubt,omitempty"`
	WriterParams  []string `json:"writer_params,omitempty"`
	// Namespace and Name identify the dataset according to the OpenLineage naming conventions.
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name,omitempty"`
	// Retry is nil if failed requests are not retried.
	Retry *Retry `json:"retry,omitempty"`
	// Staging is set for a sink that is written before the commit.
	Staging *Staging `json:"staging,omitempty"`
	// Replaces is connector.Facts.Replaces of a batch sink. It requires plan version 6, like FileOwner.
	Replaces bool `json:"replaces,omitempty"`
	// FileOwner identifies the pipeline of a sink that deletes its stale files. See Block.OwnedBy.
	FileOwner string `json:"file_owner,omitempty"`
}

// ConnectorAudience returns ConnectorInfo.Audience, or "" if the block has no connector.
func (b *Block) ConnectorAudience() string {
	if b.Connector == nil {
		return ""
	}
	return b.Connector.Audience
}

// HasConnectorIn reports whether one of the block's slices runs its connector.
func (b *Block) HasConnectorIn(sl *Slice) bool {
	writesDirectly := b.IsStaged() || b.IsStreaming() && b.Flow.AtLeastOnce
	return b.Connector != nil && (b.Kind != KindSink || sl.Publish || writesDirectly)
}

// ConnectorAudiences returns the sorted audiences of the connectors that a slice runs.
func (p *Plan) ConnectorAudiences(sl *Slice) (audiences []string) {
	for _, name := range sl.Blocks {
		if b := p.Find(name); b.HasConnectorIn(sl) && b.Connector.Audience != "" {
			audiences = append(audiences, b.Connector.Audience)
		}
	}
	slices.Sort(audiences)
	return slices.Compact(audiences)
}

// ConnectorMemory is the additional memory, in bytes, given to a slice that runs a connector.
const ConnectorMemory = 96 << 20

// Scheme returns the scheme of a URI that a connector handles. It returns "" for files, managed tables and standard streams.
func Scheme(uri string) string {
	scheme, _, ok := strings.Cut(uri, "://")
	if !ok || scheme == "file" || strings.HasPrefix(uri, TableScheme) {
		return ""
	}
	return scheme
}

// Auth returns the path of the secret that is passed to the block's connector or language model, or "" if there is
// none.
func (b *Block) Auth() string {
	for _, s := range b.Secrets {
		if s.Auth {
			return s.Path
		}
	}
	return ""
}

// SinkGroup returns the outputs that are published in one transaction with the given output, including itself. They
// are the blocks of one publishing slice.
func (p *Plan) SinkGroup(output string) []string {
	for i := range p.Slices {
		if s := &p.Slices[i]; s.Publish && slices.Contains(s.Blocks, output) {
			return s.Blocks
		}
	}
	return []string{output}
}

// HasSinkGroups reports whether any slice publishes several sinks.
func (p *Plan) HasSinkGroups() bool {
	return slices.ContainsFunc(p.Slices, func(s Slice) bool { return s.Publish && len(s.Blocks) > 1 })
}

// ReceivesPushes reports whether the block is a source to which clients send rows.
func (b *Block) ReceivesPushes() bool { return b.Kind == KindSource && Scheme(b.URI) == "push" }
