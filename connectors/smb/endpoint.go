package smb

import (
	"net"
	"path"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// parsedEndpoint holds an endpoint's server, share and path.
type parsedEndpoint struct {
	server string // host:port
	share  string
	path   string // relative to the share; for a source, this may be a directory or a pattern (see names)
}

// parseEndpoint parses and validates an endpoint.
func parseEndpoint(e connector.Endpoint) (parsedEndpoint, error) {
	p, err := parseURI(e.URI)
	if err == nil && e.Sink && (p.path == "" || strings.HasSuffix(p.path, "/")) {
		err = connector.Invalid("use the form smb://SERVER/SHARE/PATH, such as smb://files/sales/may.csv", "the URI does not specify a file to write")
	}
	if err != nil {
		err.Field = "uri"
		return parsedEndpoint{}, err
	}
	for name := range e.Options {
		return parsedEndpoint{}, connector.InvalidField(name, "remove it", "smb:// has no option %s", name)
	}
	if !e.Sink {
		if err := p.names().Check(); err != nil {
			return parsedEndpoint{}, err
		}
	}
	return p, nil
}

func parseURI(uri string) (parsedEndpoint, *connector.Error) {
	const formHint = "use the form smb://SERVER/SHARE/PATH"
	host, rest, _ := strings.Cut(strings.TrimPrefix(uri, "smb://"), "/")
	share, file, _ := strings.Cut(rest, "/")
	switch {
	case strings.Contains(uri, `\`):
		return parsedEndpoint{}, connector.Invalid(formHint+", with forward slashes", "the URI contains a backslash")
	case strings.Contains(host, "@"):
		return parsedEndpoint{}, connector.Invalid(`store USER:PASSWORD in a secret, and reference it with @secret("PATH", as="auth")`, "the URI contains credentials")
	case strings.ContainsAny(host+share, "${}"):
		return parsedEndpoint{}, connector.Invalid("use literal server and share names, and put parameters and columns after them", "the server and share names cannot contain a parameter or a column")
	case host == "" || share == "":
		return parsedEndpoint{}, connector.Invalid(formHint, "the URI does not specify a share")
	case strings.Contains("/"+file+"/", "/../") || strings.Contains("/"+file, "//"):
		return parsedEndpoint{}, connector.Invalid("remove them from the path", "the path contains .. or //")
	}
	servers, err := connector.Servers(host, "445")
	if err != nil || len(servers) != 1 {
		return parsedEndpoint{}, connector.Invalid(formHint, "invalid server address %q", host)
	}
	return parsedEndpoint{server: servers[0], share: share, path: file}, nil
}

// names returns the selector for the files that a source reads.
func (p *parsedEndpoint) names() connector.Names { return connector.Names(p.path) }

// uri returns the URI of a file on the share, for messages.
func (p *parsedEndpoint) uri(file string) string {
	return "smb://" + strings.TrimSuffix(p.server, ":445") + "/" + p.share + "/" + file
}

// commonDir returns the deepest directory that contains all of a sink's files, or "" for the root of the share.
func (p *parsedEndpoint) commonDir() string {
	fixed, _, _ := strings.Cut(p.path, "{")
	if dir := path.Dir(fixed + "x"); dir != "." {
		return dir
	}
	return ""
}

// Plan implements connector.Connector. A sink is exactly-once (Facts.Once) and can write one file per column value
// (Facts.Files).
func (c *client) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return connector.Facts{}, err
	}
	host, _, err := net.SplitHostPort(p.server)
	if err != nil {
		return connector.Facts{}, err
	}
	return connector.Facts{Hosts: []string{p.server}, Once: e.Sink, Files: e.Sink, Replaces: e.Sink, Namespace: "smb://" + host, Name: p.share + "/" + p.path}, nil
}
