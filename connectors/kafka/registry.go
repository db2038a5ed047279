package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/runink/runink/connectors/kafka/protobuf"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// registry is a client for the Confluent Schema Registry API.
// https://docs.confluent.io/platform/current/schema-registry/develop/api.html
type registry struct {
	*sr.Client
	transport      *http.Transport
	rejectsUnknown bool // see parsedEndpoint
}

// parseRegistryOptions parses an endpoint's schema registry options.
func (p *parsedEndpoint) parseRegistryOptions(options map[string]string) error {
	switch options[optionMessages] {
	case "", "avro":
	case "json":
		p.writesJSON = true
	case "protobuf":
		p.writesProtobuf = true
	default:
		return connector.InvalidField(optionMessages, "use avro, json or protobuf", "invalid message format %q", options[optionMessages])
	}
	if options[optionType] != "" && !p.writesProtobuf {
		return connector.InvalidField(optionType, "add messages=protobuf, or remove this option", "message_type= applies only to Protobuf")
	}
	switch unknown := options[optionUnknown]; {
	case unknown != "" && options[optionRegistry] == "":
		return connector.InvalidField(optionUnknown, `also set registry="https://HOST:PORT", or remove this option`, "unknown_schema= requires a schema registry")
	case unknown != "" && unknown != "fail" && unknown != "reject":
		return connector.InvalidField(optionUnknown, "use fail or reject", "invalid value %q for unknown_schema=", unknown)
	default:
		p.rejectsUnknown = unknown == "reject"
	}
	if options[optionRegistry] == "" {
		if options[optionMessages] != "" {
			return connector.InvalidField(optionMessages, `also set registry="https://HOST:PORT", or remove this option; without a registry, messages are JSON`, "messages= requires a schema registry")
		}
		return nil
	}
	for address := range strings.SplitSeq(options[optionRegistry], ",") {
		u, err := url.Parse(strings.TrimSpace(address))
		switch {
		case err == nil && u.User != nil || strings.Contains(address, "@"):
			return connector.InvalidField(optionRegistry, `store {"kafka": "USER:PASSWORD", "registry": "USER:PASSWORD"} in a secret, and reference it with @secret("PATH", as="auth")`, "the registry address contains credentials")
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.RawQuery != "":
			return connector.InvalidField(optionRegistry, "use the form https://HOST:PORT", "invalid schema registry address %q", address)
		}
		p.registryURLs = append(p.registryURLs, u.String())
	}
	return nil
}

// registryHosts returns the registry's addresses as host:port.
func (p *parsedEndpoint) registryHosts() []string {
	var out []string
	for _, address := range p.registryURLs {
		u, err := url.Parse(address)
		if err != nil {
			panic(err) // parseRegistryOptions has already parsed it
		}
		port := u.Port()
		if port == "" {
			port = map[string]string{"http": "80", "https": "443"}[u.Scheme]
		}
		out = append(out, net.JoinHostPort(u.Hostname(), port))
	}
	return out
}

// openRegistry returns a registry client. The caller must close it.
func (p *parsedEndpoint) openRegistry(auth string) (*registry, error) {
	c, err := p.parseCredentials(auth)
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return connector.Dial(ctx, network, address)
	}
	r := &registry{transport: &http.Transport{DialContext: dial, TLSClientConfig: c.tls, TLSHandshakeTimeout: dialTimeout}, rejectsUnknown: p.rejectsUnknown}
	options := []sr.ClientOpt{sr.URLs(p.registryURLs...), sr.UserAgent("runink"), sr.HTTPClient(&http.Client{Transport: r.transport, Timeout: responseTimeout})}
	if c.Registry != "" {
		user, password, ok := strings.Cut(c.Registry, ":")
		if !ok || user == "" {
			return nil, errInvalidSecret()
		}
		for _, address := range p.registryURLs {
			if err := trust.CheckURL(address, p.options); err != nil {
				return nil, err
			}
		}
		options = append(options, sr.BasicAuth(user, password))
	}
	r.Client, err = sr.NewClient(options...)
	return r, err
}

// close closes the connections.
func (r *registry) close() { r.transport.CloseIdleConnections() }

// references returns the schemas that s references, directly or indirectly, in dependency order.
func (r *registry) references(ctx context.Context, s sr.Schema) ([]string, error) {
	var out []string
	for _, ref := range s.References {
		found, err := r.SchemaByVersion(ctx, ref.Subject, ref.Version)
		if err != nil {
			return nil, explainRegistry(err, "look up schema %s, version %d", ref.Subject, ref.Version)
		}
		nested, err := r.references(ctx, found.Schema)
		if err != nil {
			return nil, err
		}
		for _, text := range append(nested, found.Schema.Schema) {
			out = slicesx.AppendNew(out, text)
		}
	}
	return out, nil
}

// addImports adds the files that a Protobuf schema references, directly or indirectly, by their import paths. If a
// path has several versions, the importing file's own reference takes precedence.
func (r *registry) addImports(ctx context.Context, s sr.Schema, imports map[string]string) error {
	for queue := slices.Clone(s.References); len(queue) > 0; queue = queue[1:] {
		ref := queue[0]
		if _, known := imports[ref.Name]; known {
			continue
		}
		found, err := r.SchemaByVersion(ctx, ref.Subject, ref.Version)
		if err != nil {
			return explainRegistry(err, "look up schema %s, version %d", ref.Subject, ref.Version)
		}
		imports[ref.Name], queue = found.Schema.Schema, append(queue, found.References...)
	}
	return nil
}

func (r *registry) compileProtobuf(ctx context.Context, id schemaID, s sr.Schema) (*protobuf.Schema, error) {
	imports := map[string]string{}
	if err := r.addImports(ctx, s, imports); err != nil {
		return nil, err
	}
	compiled, err := protobuf.Compile(context.WithoutCancel(ctx), s.Schema, imports) // a cancellation must not count as an unreadable schema
	if err != nil {
		return nil, connector.Invalid("register a valid .proto file, with a reference for each import", "schema %s %w: %w", id, errUnreadable, err)
	}
	return compiled, nil
}

// isNotFound reports whether the registry responded with 404 Not Found.
func isNotFound(err error) bool {
	e, ok := errors.AsType[*sr.ResponseError](err)
	return ok && e.StatusCode == http.StatusNotFound
}

// explainRegistry prefixes a registry error with the operation that failed, and adds a hint.
func explainRegistry(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	out := &connector.Error{Err: fmt.Errorf("schema registry: "+format+": %w", append(args, err)...)}
	if e, ok := errors.AsType[*sr.ResponseError](err); ok {
		out.Permanent = e.StatusCode < 500 && e.StatusCode != http.StatusTooManyRequests && e.StatusCode != http.StatusRequestTimeout
		switch e.StatusCode {
		case http.StatusUnauthorized, http.StatusForbidden:
			out.Hint = `check the credentials, which come from @secret("PATH", as="auth") in the form {"kafka": "USER:PASSWORD", "registry": "USER:PASSWORD"}`
		case http.StatusNotFound:
			out.Hint = "check that registry= is the registry that the topic's producers use"
		default:
			out.Hint = "check the registry's log"
		}
		return out
	}
	if e, ok := errors.AsType[*connector.Error](err); ok {
		out.Hint, out.Field, out.Permanent = e.Hint, e.Field, e.Permanent
		return out
	}
	if hint := trust.Hint(err); hint != "" {
		out.Hint, out.Permanent = hint, true
		return out
	}
	if isPermanent(err) || errors.Is(err, http.ErrSchemeMismatch) {
		out.Hint, out.Permanent = "check that registry= has the scheme that the server uses, http:// or https://", true
		return out
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		out.Hint = "check that the registry is running and that its host name and port are correct"
	}
	return out
}
