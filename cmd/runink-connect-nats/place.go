package main

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// optionTLS is the only key of @source and @sink.
const optionTLS = "tls"

// place is where an endpoint's messages are.
type place struct {
	servers []string // host:port
	subject string
	tls     bool
}

// locate takes an endpoint apart.
func locate(e connector.Endpoint) (place, error) {
	hosts, subject, _ := strings.Cut(strings.TrimPrefix(e.URI, "nats://"), "/")
	p := place{subject: subject}
	if err := checkURI(hosts, subject, e.Sink); err != nil {
		err.Field = "uri"
		return place{}, err
	}
	var err error
	if p.servers, err = connector.Servers(hosts, "4222"); err != nil {
		return place{}, err
	}
	for name, value := range e.Options {
		if name != optionTLS {
			return place{}, connector.InvalidField(name, "it takes tls", "nats:// has no option %s", name)
		}
		yes, err := strconv.ParseBool(value)
		if err != nil {
			return place{}, connector.InvalidField(name, "write true or false", "%q is not a truth value", value)
		}
		p.tls = yes
	}
	return p, nil
}

func checkURI(hosts, subject string, sink bool) *connector.Error {
	const form = "write nats://HOST:PORT/SUBJECT"
	switch {
	case strings.Contains(hosts, "@"):
		return connector.Invalid(`put USER:PASSWORD into a secret, and name it with @secret("PATH", as="auth")`, "the URI holds credentials")
	case hosts == "":
		return connector.Invalid(form, "the URI names no server")
	case strings.ContainsAny(hosts, "${}"):
		return connector.Invalid("write the names of the servers, and parameters behind them", "a parameter cannot name a server")
	case subject == "":
		return connector.Invalid(form, "the URI names no subject")
	case strings.ContainsAny(subject, "/?# "):
		return connector.Invalid(form+", such as nats://localhost/orders.new", "%q is not a subject", subject)
	case sink && strings.ContainsAny(subject, "*>"):
		return connector.Invalid("write one subject", "a sink cannot write to the pattern %q", subject)
	}
	return nil
}

// Plan implements connector.Connector. A stream knows repeated messages for some time only, and shows each one at
// once: a sink gets rows at least once.
func (*stream) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := locate(e)
	if err != nil {
		return connector.Facts{}, err
	}
	hosts := slices.Sorted(slices.Values(p.servers))
	return connector.Facts{
		Hosts: slices.Compact(hosts), Format: "jsonl", Options: e.Options, Refuses: e.Sink,
		Namespace: "nats://" + p.servers[0], Name: p.subject,
	}, nil
}
