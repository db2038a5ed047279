package http

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Options of @source and @sink. The name "header" is already taken by the CSV format.
const (
	optionHeaders   = "headers"
	optionRedirects = "redirects"
	optionMethod    = "method"
)

// parsedEndpoint holds an endpoint's URL and request options.
type parsedEndpoint struct {
	url       *url.URL
	method    string
	header    http.Header
	redirects []string // host:port
	options   map[string]string
}

// parseEndpoint parses and validates an endpoint.
func parseEndpoint(e connector.Endpoint) (parsedEndpoint, error) {
	u, err := url.Parse(e.URI)
	switch {
	case err != nil: // the error text includes the URI, which could contain a password
		return parsedEndpoint{}, connector.InvalidField("uri", "use the form https://HOST/PATH; parameters are allowed only in the path", "the URI is not a valid URL")
	case u.User != nil:
		return parsedEndpoint{}, connector.InvalidField("uri", `store USER:PASSWORD in a secret, and reference it with @secret("PATH", as="auth")`, "the URI contains credentials")
	case u.Hostname() == "":
		return parsedEndpoint{}, connector.InvalidField("uri", "use the form https://HOST/PATH", "the URI does not specify a server")
	}
	names := []string{optionHeaders, optionRedirects, trust.OptionAllowHTTP}
	if e.Sink {
		names = []string{optionHeaders, optionMethod, trust.OptionAllowHTTP}
	}
	for name, value := range e.Options {
		if !slices.Contains(names, name) {
			return parsedEndpoint{}, connector.InvalidField(name, "the supported options are "+strings.Join(names, ", "), "an HTTP %s has no option %s", blockKind(e.Sink), name)
		}
		if strings.Contains(value, "${") { // the server would treat it as literal text
			return parsedEndpoint{}, connector.InvalidField(name, "use the parameter in the URI instead", "%s= cannot contain parameters", name)
		}
	}
	p := parsedEndpoint{url: u, method: http.MethodGet, options: e.Options}
	if e.Sink {
		p.method = cmp.Or(strings.ToUpper(e.Options[optionMethod]), http.MethodPost)
		if p.method != http.MethodPost && p.method != http.MethodPut {
			return parsedEndpoint{}, connector.InvalidField(optionMethod, "use POST or PUT", "invalid method %q for a sink", e.Options[optionMethod])
		}
	}
	if p.header, err = parseHeaders(e.Options[optionHeaders]); err != nil {
		return parsedEndpoint{}, err
	}
	if p.header.Get("User-Agent") == "" {
		p.header.Set("User-Agent", "runink")
	}
	if p.redirects, err = parseRedirectHosts(e.Options[optionRedirects]); err != nil {
		return parsedEndpoint{}, err
	}
	return p, nil
}

func blockKind(sink bool) string {
	if sink {
		return "sink"
	}
	return "source"
}

// parseHeaders parses the value of headers=. A header value may itself contain commas, so a comma starts a new
// header only if it is followed by a name and a colon.
func parseHeaders(text string) (http.Header, error) {
	out := http.Header{}
	lastName := ""
	for field := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(field, ":")
		name = http.CanonicalHeaderKey(strings.TrimSpace(name))
		switch {
		case ok && httpguts.ValidHeaderFieldName(name):
			lastName = name
			out.Add(name, strings.TrimSpace(value))
		case lastName != "":
			values := out[lastName]
			values[len(values)-1] += "," + field
		case text != "":
			return nil, connector.InvalidField(optionHeaders, `use the form headers="Accept: text/csv"`, "a header needs a name, a colon and a value")
		}
	}
	for name, values := range out {
		switch name {
		case "Authorization", "Cookie", "Proxy-Authorization":
			return nil, connector.InvalidField(optionHeaders, `store it in a secret as "`+name+`: VALUE", and reference the secret with @secret("PATH", as="auth")`, "header %s contains credentials", name)
		case "Host", "Content-Length", "Transfer-Encoding", "Connection", "Range", "If-Range", "Accept-Encoding", "Idempotency-Key":
			return nil, connector.InvalidField(optionHeaders, "remove it", "header %s is set by the connector", name)
		}
		if slices.ContainsFunc(values, func(v string) bool { return !httpguts.ValidHeaderFieldValue(v) }) {
			return nil, connector.InvalidField(optionHeaders, "remove any line breaks from the value", "invalid value for header %s", name)
		}
	}
	return out, nil
}

// parseRedirectHosts parses the value of redirects= into addresses. The default port is 443.
func parseRedirectHosts(text string) ([]string, error) {
	var out []string
	for host := range strings.SplitSeq(text, ",") {
		host = strings.TrimSpace(host)
		if host == "" {
			continue
		}
		u, err := url.Parse("https://" + host)
		if err != nil || u.Host != host || u.Hostname() == "" {
			return nil, connector.InvalidField(optionRedirects, `use the form redirects="HOST:PORT"`, "invalid host name %q", host)
		}
		out = append(out, address(u))
	}
	return out, nil
}

// address returns the host and port of a URL.
func address(u *url.URL) string {
	port := u.Port()
	if port == "" {
		port = "443"
		if u.Scheme == "http" {
			port = "80"
		}
	}
	return net.JoinHostPort(u.Hostname(), port)
}

// String returns the URL for messages. It omits the query string, which may contain a key.
func (p *parsedEndpoint) String() string { return p.url.Scheme + "://" + p.url.Host + p.url.Path }

// Plan implements connector.Connector.
func (w *httpConnector) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return connector.Facts{}, err
	}
	byColumn := e.Sink && strings.Contains(strings.ReplaceAll(e.URI, "${", ""), "{")
	_, query, _ := strings.Cut(e.URI, "?")
	switch {
	case byColumn && p.method != http.MethodPut:
		return connector.Facts{}, connector.InvalidField("uri", "add method=PUT", "writing one file per column value requires PUT requests")
	case byColumn && strings.Contains(strings.ReplaceAll(query, "${", ""), "{"):
		return connector.Facts{}, connector.InvalidField("uri", "move the column into the URI's path", "a column cannot be used in the query string")
	}
	hosts := append([]string{address(p.url)}, p.redirects...)
	slices.Sort(hosts)
	return connector.Facts{
		Hosts: slices.Compact(hosts), Options: e.Options, Files: e.Sink && p.method == http.MethodPut,
		Namespace: p.url.Scheme + "://" + p.url.Host, Name: strings.TrimPrefix(p.url.Path, "/"),
	}, nil
}
