package nats

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// Options of @source and @sink.
const (
	optionTLS     = "tls"
	optionStream  = "stream"
	optionSubject = "subject"
)

// parsedEndpoint holds an endpoint's servers, subject and options.
type parsedEndpoint struct {
	servers       []string // host:port
	subject       string
	tls           bool   // tls=true
	plaintext     bool   // tls=false
	onlyStream    string // the stream that a source reads; if empty, it reads all streams that listen on the subject
	subjectMember []byte // the JSON name of the column that holds the subject, or nil
}

// parseEndpoint parses and validates an endpoint.
func parseEndpoint(e connector.Endpoint) (parsedEndpoint, error) {
	hosts, subject, _ := strings.Cut(strings.TrimPrefix(e.URI, "nats://"), "/")
	p := parsedEndpoint{subject: subject}
	if err := checkURI(hosts, subject, e.Sink); err != nil {
		err.Field = "uri"
		return parsedEndpoint{}, err
	}
	var err error
	if p.servers, err = connector.Servers(hosts, "4222"); err != nil {
		return parsedEndpoint{}, err
	}
	for name, value := range e.Options {
		if err := p.setOption(name, value, e.Sink); err != nil {
			return parsedEndpoint{}, err
		}
	}
	return p, nil
}

func (p *parsedEndpoint) setOption(name, value string, sink bool) (err error) {
	switch {
	case name == optionTLS:
		if p.tls, err = strconv.ParseBool(value); err != nil {
			return connector.InvalidField(name, "use true or false", "%q is not a boolean", value)
		}
		p.plaintext = !p.tls
	case name == optionStream && !sink:
		if value == "" || strings.ContainsAny(value, ".*>/\\ {}") {
			return connector.InvalidField(name, "use the name of a JetStream stream, without parameters", "invalid stream name %q", value)
		}
		p.onlyStream = value
	case name == optionSubject && !sink:
		if value == "" {
			return connector.InvalidField(name, "write subject=COLUMN", "subject= needs a column name")
		}
		p.subjectMember = quote(value)
	default:
		return connector.InvalidField(name, "a source has the options tls, stream and subject, and a sink has only tls", "nats:// has no option %s", name)
	}
	return nil
}

func checkURI(hosts, subject string, sink bool) *connector.Error {
	const formHint = "use the form nats://HOST:PORT/SUBJECT"
	switch {
	case strings.Contains(hosts, "@"):
		return connector.Invalid(`store USER:PASSWORD in a secret, and reference it with @secret("PATH", as="auth")`, "the URI contains credentials")
	case hosts == "":
		return connector.Invalid(formHint, "the URI does not specify a server")
	case strings.ContainsAny(hosts, "${}"):
		return connector.Invalid("use literal server names, and put parameters after them", "a server name cannot contain a parameter")
	case subject == "":
		return connector.Invalid(formHint, "the URI does not specify a subject")
	case strings.ContainsAny(subject, "/?# "):
		return connector.Invalid(formHint+", such as nats://localhost/orders.new", "invalid subject %q", subject)
	case sink && strings.ContainsAny(subject, "*>"):
		return connector.Invalid("use a subject without wildcards", "a sink cannot write to the wildcard subject %q", subject)
	}
	return nil
}

// Plan implements connector.Connector. A sink is at-least-once, because a stream deduplicates messages only within a
// time window, and makes each message visible immediately.
func (*natsConnector) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return connector.Facts{}, err
	}
	hosts := slices.Sorted(slices.Values(p.servers))
	return connector.Facts{
		Hosts: slices.Compact(hosts), Format: "jsonl", Options: e.Options, Refuses: e.Sink,
		Namespace: "nats://" + p.servers[0], Name: p.subject,
	}, nil
}
