package llmhost

import (
	"cmp"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/runink/runink/internal/errs"
)

// DefaultTimeout bounds a request where the provider sets no limit.
const DefaultTimeout = 2 * time.Minute

// JobScheme begins the URL of a server that runs as a batch job of the herd: job://NAME:PORT/v1.
const JobScheme = "job"

// Provider is a server with OpenAI's chat protocol.
type Provider struct {
	Name    string           `json:"name"`
	URL     string           `json:"url"`              // what stands before /chat/completions
	CA      string           `json:"ca,omitempty"`     // PEM; empty: the authorities that browsers trust
	Prices  map[string]Price `json:"prices,omitempty"` // by model
	Timeout time.Duration    `json:"timeout,omitempty"`
	Stream  bool             `json:"stream,omitempty"`
}

// Endpoint returns the scheme of the provider's URL, and its host and port.
//
// Errors: Invalid, which does not quote the URL, because a wrong one may hold a password.
func (p *Provider) Endpoint() (scheme, address string, err error) {
	bad := func(why string) (string, string, error) {
		return "", "", errs.E(errs.Invalid, "", "the URL of provider %s %s", p.Name, why).
			WithHint("write it like https://HOST/v1, or job://NAME:PORT/v1 for a batch job")
	}
	u, err := url.Parse(p.URL)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" && u.Scheme != JobScheme {
		return bad("is not an http, https or job URL")
	}
	if u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return bad("has a user, a query or a fragment")
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return bad("needs a port from 1 to 65535")
	}
	return u.Scheme, net.JoinHostPort(u.Hostname(), port), nil
}
