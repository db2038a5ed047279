package push

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/pushrelay"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/sdk/connector"
)

// parsedEndpoint holds a source's name and options.
type parsedEndpoint struct {
	name        string
	columns     []connector.Column
	listen      string // local runs only
	tls         string // "true", "false" or empty
	maxBody     int64
	maxRequests int
	maxKeys     int
}

// maxBuffered limits the bytes of all requests in progress, so that they fit in a connector's memory in a slice.
const maxBuffered = 32 << 20

var validName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,62}$`)

func parseEndpoint(e connector.Endpoint) (*parsedEndpoint, error) {
	p := &parsedEndpoint{name: strings.TrimPrefix(e.URI, "push://"), maxBody: 1 << 20, maxKeys: 10_000}
	if !validName.MatchString(p.name) {
		return nil, connector.InvalidField("uri", "use the form push://NAME, with lower-case letters, digits, - and _; a local run takes its address from listen=", "the URI does not have a valid name")
	}
	if !e.Follow {
		return nil, connector.InvalidField("uri", "add follow=true", "only a streaming run can receive pushed rows")
	}
	for name, value := range e.Options {
		if hint, err := p.setOption(name, value); err != nil {
			return nil, connector.InvalidField(name, hint, "%s: %w", name, err)
		}
	}
	capacity := int(maxBuffered / p.maxBody)
	if p.maxRequests > capacity {
		return nil, connector.InvalidField("max_requests", "lower max_requests= or max_body=", "%d requests of %d bytes would need more than %d MiB", p.maxRequests, p.maxBody, maxBuffered>>20)
	}
	if p.maxRequests == 0 {
		p.maxRequests = min(capacity, 32)
	}
	return p, nil
}

// setOption parses an option. The hint applies if there is an error.
func (p *parsedEndpoint) setOption(name, value string) (hint string, err error) {
	switch name {
	case "columns":
		return columnsHint, p.parseColumns(value)
	case "listen":
		p.listen = value
		_, _, err = net.SplitHostPort(value)
		return listenHint, err
	case "tls":
		useTLS, err := strconv.ParseBool(value)
		p.tls = strconv.FormatBool(useTLS)
		return "use true or false", err
	case "max_body":
		if p.maxBody, err = units.ParseSize(value); err == nil && (p.maxBody < 1 || p.maxBody > pushrelay.MaxBody) {
			err = fmt.Errorf("%s is out of range", value)
		}
		return "use a size of at most 3Mi", err
	case "max_requests":
		p.maxRequests, err = parseCount(value, 512)
		return "write max_requests=32", err
	case "max_keys":
		p.maxKeys, err = parseCount(value, 100_000)
		return "write max_keys=10000", err
	}
	return "use one of these options: columns, listen, tls, max_body, max_requests, max_keys", errors.New("push:// has no such option")
}

func parseCount(text string, limit int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > limit {
		return 0, fmt.Errorf("%q is not a number from 1 to %d", text, limit)
	}
	return n, nil
}

const (
	listenHint  = `write listen="127.0.0.1:8080"`
	columnsHint = `write columns=["id=int64", "total=decimal(2)"]; the other types are string, float64, bool, time and json`
)

var validColumn = regexp.MustCompile(`^\s*(\S.*?)\s*=\s*(string|int64|float64|bool|time|json|decimal\(\d\))\s*$`)

func (p *parsedEndpoint) parseColumns(text string) error {
	for column := range strings.SplitSeq(text, ",") {
		m := validColumn.FindStringSubmatch(column)
		if m == nil {
			return fmt.Errorf("%q is not a name and a type", column)
		}
		if slices.ContainsFunc(p.columns, func(c connector.Column) bool { return c.Name == m[1] }) {
			return fmt.Errorf("%s is declared twice", m[1])
		}
		p.columns = append(p.columns, connector.Column{Name: m[1], Type: m[2], Nullable: true})
	}
	return nil
}

// Plan implements connector.Connector.
func (pushConnector) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return connector.Facts{}, err
	}
	return connector.Facts{Hosts: []string{pushrelay.Address(p.name)}, Format: "jsonl", Options: e.Options, Namespace: "push", Name: p.name}, nil
}
