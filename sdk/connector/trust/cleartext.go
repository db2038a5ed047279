package trust

import (
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// NeedsTLS reports whether a password or token for an address must travel over verified TLS, unless the pipeline says
// otherwise. That is so for every address but loopback. address is a host, with or without a port.
func NeedsTLS(address string) bool {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	ip, err := netip.ParseAddr(address)
	return !strings.EqualFold(address, "localhost") && (err != nil || !ip.IsLoopback())
}

// OptOut returns the end of a hint, which names the option that sends a password without verified TLS.
func OptOut(option string) string {
	return "or set " + option + " if anyone on the network may see the credentials"
}

// OptionAllowHTTP is the option with which a pipeline lets a connector send credentials to an http:// URL.
const OptionAllowHTTP = "allow_http"

// CheckURL returns an error if credentials must not be sent to a URL. options are those of the endpoint.
func CheckURL(text string, options map[string]string) error {
	u, err := url.Parse(text)
	if err != nil { // The error would quote the URL, which may contain a key.
		return connector.Invalid("use the form https://HOST/PATH", "the address of the server is not a valid URL")
	}
	if u.Scheme == "https" || !NeedsTLS(u.Hostname()) || options[OptionAllowHTTP] == "true" {
		return nil
	}
	return connector.Invalid("use https://, "+OptOut(OptionAllowHTTP+"=true"), "the credentials would be sent to %s without TLS", u.Host)
}
