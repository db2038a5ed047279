package main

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

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// registry is a client of a schema registry, by the protocol of Confluent's.
// https://docs.confluent.io/platform/current/schema-registry/develop/api.html
type registry struct {
	*sr.Client
	connections    *http.Transport
	rejectsUnknown bool // as in place
}

// schemas takes what an endpoint says about a registry.
func (p *place) schemas(options map[string]string) error {
	switch options[optionMessages] {
	case "", "avro":
	case "json":
		p.json = true
	default:
		return connector.InvalidField(optionMessages, "write avro or json", "messages are not written as %q", options[optionMessages])
	}
	switch unknown := options[optionUnknown]; {
	case unknown != "" && options[optionRegistry] == "":
		return connector.InvalidField(optionUnknown, `write registry="https://HOST:PORT" as well, or remove it`, "only messages with a schema can have an unknown one")
	case unknown != "" && unknown != "fail" && unknown != "reject":
		return connector.InvalidField(optionUnknown, "write fail or reject", "%q is not a way to treat an unknown schema", unknown)
	default:
		p.rejectsUnknown = unknown == "reject"
	}
	if options[optionRegistry] == "" {
		if options[optionMessages] != "" {
			return connector.InvalidField(optionMessages, `write registry="https://HOST:PORT" as well, or remove it: without a registry, messages are JSON`, "only messages with a schema have a choice")
		}
		return nil
	}
	for address := range strings.SplitSeq(options[optionRegistry], ",") {
		u, err := url.Parse(strings.TrimSpace(address))
		switch {
		case err == nil && u.User != nil || strings.Contains(address, "@"):
			return connector.InvalidField(optionRegistry, `put {"kafka": "USER:PASSWORD", "registry": "USER:PASSWORD"} into a secret, and name it with @secret("PATH", as="auth")`, "the address holds credentials")
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.RawQuery != "":
			return connector.InvalidField(optionRegistry, "write https://HOST:PORT", "%q is not the address of a schema registry", address)
		}
		p.registry = append(p.registry, u.String())
	}
	return nil
}

// registryHosts returns the addresses of the registry as host:port.
func (p *place) registryHosts() []string {
	var out []string
	for _, address := range p.registry {
		u, err := url.Parse(address)
		if err != nil {
			panic(err) // schemas has parsed it
		}
		port := u.Port()
		if port == "" {
			port = map[string]string{"http": "80", "https": "443"}[u.Scheme]
		}
		out = append(out, net.JoinHostPort(u.Hostname(), port))
	}
	return out
}

// openRegistry returns a client, which the caller closes.
func (p *place) openRegistry(auth string) (*registry, error) {
	c, err := p.credentialsOf(auth)
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTime)
		defer cancel()
		return connector.Dial(ctx, network, address)
	}
	r := &registry{connections: &http.Transport{DialContext: dial, TLSClientConfig: c.tls, TLSHandshakeTimeout: dialTime}, rejectsUnknown: p.rejectsUnknown}
	options := []sr.ClientOpt{sr.URLs(p.registry...), sr.UserAgent("runink"), sr.HTTPClient(&http.Client{Transport: r.connections, Timeout: patience})}
	if c.Registry != "" {
		user, password, ok := strings.Cut(c.Registry, ":")
		if !ok || user == "" {
			return nil, errSecret()
		}
		options = append(options, sr.BasicAuth(user, password))
	}
	r.Client, err = sr.NewClient(options...)
	return r, err
}

// close ends the connections.
func (r *registry) close() { r.connections.CloseIdleConnections() }

// references returns the schemas that one refers to, each behind those that it refers to itself.
func (r *registry) references(ctx context.Context, s sr.Schema) ([]string, error) {
	var out []string
	for _, of := range s.References {
		found, err := r.SchemaByVersion(ctx, of.Subject, of.Version)
		if err != nil {
			return nil, explainRegistry(err, "look up the schema %s, version %d", of.Subject, of.Version)
		}
		below, err := r.references(ctx, found.Schema)
		if err != nil {
			return nil, err
		}
		for _, text := range append(below, found.Schema.Schema) {
			if !slices.Contains(out, text) {
				out = append(out, text)
			}
		}
	}
	return out, nil
}

// missing reports whether the registry does not have what it was asked for.
func missing(err error) bool {
	e, ok := errors.AsType[*sr.ResponseError](err)
	return ok && e.StatusCode == http.StatusNotFound
}

// explainRegistry says what was done, and what the user can do about the registry's error.
func explainRegistry(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	out := &connector.Error{Err: fmt.Errorf("schema registry: "+format+": %w", append(args, err)...)}
	if e, ok := errors.AsType[*sr.ResponseError](err); ok {
		out.Permanent = e.StatusCode < 500 && e.StatusCode != http.StatusTooManyRequests && e.StatusCode != http.StatusRequestTimeout
		switch e.StatusCode {
		case http.StatusUnauthorized, http.StatusForbidden:
			out.Hint = `see whether the credentials are right; they come from @secret("PATH", as="auth") as {"kafka": "USER:PASSWORD", "registry": "USER:PASSWORD"}`
		case http.StatusNotFound:
			out.Hint = "see whether registry= names the registry that the writers of the topic use"
		default:
			out.Hint = "see the registry's own log"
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
	if lasts(err) || errors.Is(err, http.ErrSchemeMismatch) {
		out.Hint, out.Permanent = "see whether registry= begins with http:// or https:// as the server has it", true
		return out
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		out.Hint = "see whether the registry runs, and whether its name and port are right"
	}
	return out
}
