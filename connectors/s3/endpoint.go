package s3

import (
	"context"
	"strings"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// parsedEndpoint holds an endpoint's bucket, key and options.
type parsedEndpoint struct {
	s3client.Server
	bucket string
	key    string // for a source, this may be a directory or a pattern; see names
}

// parseEndpoint parses an endpoint. Missing options come from the user's environment.
func parseEndpoint(ctx context.Context, e connector.Endpoint) (parsedEndpoint, error) {
	bucket, _, _ := strings.Cut(strings.TrimPrefix(e.URI, "s3://"), "/")
	p := parsedEndpoint{bucket: bucket, key: keyOf(e.URI)}
	if err := p.checkURI(e.Sink); err != nil {
		err.Field = "uri"
		return parsedEndpoint{}, err
	}
	if !e.Sink {
		if err := p.names().Check(); err != nil {
			return parsedEndpoint{}, err
		}
	}
	for name := range e.Options {
		if !s3client.IsOption(name) {
			return parsedEndpoint{}, connector.InvalidField(name, "the supported options are "+s3client.OptionNames, "s3:// has no option %s", name)
		}
	}
	var err error
	p.Server, err = s3client.ParseServer(ctx, e.Options, bucket)
	return p, err
}

// keyOf returns the part of a URI after the bucket.
func keyOf(uri string) string {
	_, key, _ := strings.Cut(strings.TrimPrefix(uri, "s3://"), "/")
	return key
}

func (p *parsedEndpoint) checkURI(sink bool) *connector.Error {
	switch {
	case strings.Contains(p.bucket, "@"):
		return connector.Invalid(`store the keys in a secret, and reference it with @secret("PATH", as="auth")`, "the URI contains credentials")
	case p.bucket == "":
		return connector.Invalid("use the form s3://BUCKET/KEY", "the URI does not specify a bucket")
	case strings.ContainsAny(p.bucket, "${}"):
		return connector.Invalid("use a literal bucket name, and put parameters and columns after it", "the bucket name cannot contain a parameter or a column")
	case sink && (p.key == "" || strings.HasSuffix(p.key, "/")):
		return connector.Invalid("use the form s3://BUCKET/KEY, such as s3://reports/sales.parquet", "the URI does not specify an object to write")
	}
	return nil
}

// isNumbered reports whether a sink writes numbered files.
func (p *parsedEndpoint) isNumbered() bool { return strings.Contains(p.key, connector.FileNumber) }

// names returns the selector for the keys that a source reads.
func (p *parsedEndpoint) names() connector.Names { return connector.Names(p.key) }

// Plan implements connector.Connector. A sink is exactly-once (Facts.Once) and can write one object per column value
// (Facts.Files).
func (s *store) Plan(e connector.Endpoint) (connector.Facts, error) {
	ctx := context.Background()
	p, err := parseEndpoint(ctx, e)
	if err != nil {
		return connector.Facts{}, err
	}
	hosts, err := p.Hosts(ctx, p.bucket)
	if err != nil {
		return connector.Facts{}, err
	}
	facts := connector.Facts{Hosts: hosts, Audience: p.Audience(), Once: e.Sink, Files: e.Sink, Replaces: e.Sink, Options: p.Options(), Namespace: "s3://" + p.bucket, Name: p.key}
	if e.Sink {
		facts.Staging = stagingAt(hosts[0])
	}
	return facts, nil
}
