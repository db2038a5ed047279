package model

import (
	"cmp"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// ReceiverKey is the key of the Receiver.
const ReceiverKey = "/logreceiver"

// Receiver is the destination to which nodes send slice logs. It is also the payload of CmdLogReceiver. An empty
// address disables forwarding.
type Receiver struct {
	Address string `json:"address,omitempty"` // fluent+tls://host:port or fluent://host:port
	CA      string `json:"ca,omitempty"`      // PEM; if empty, the public roots verify a receiver with TLS
}

// UsesTLS reports whether nodes connect with TLS. That requires state version 6.
func (r Receiver) UsesTLS() bool { return strings.HasPrefix(r.Address, "fluent+tls://") }

// fluentPort is the default port of the Fluent Forward protocol.
const fluentPort = "24224"

// ParseReceiver parses and normalizes a user-supplied address.
func ParseReceiver(address string) (Receiver, error) {
	if address == "" {
		return Receiver{}, nil
	}
	invalid := func(reason string) (Receiver, error) {
		return Receiver{}, errs.E(errs.Invalid, "set log receiver", "%q: %s", address, reason).WithField("address").
			WithHint("use an address such as fluent+tls://logs.example.com:%s", fluentPort)
	}
	u, err := url.Parse(address)
	if err != nil {
		return invalid(err.Error())
	}
	if u.Scheme != "fluent" && u.Scheme != "fluent+tls" || u.Hostname() == "" || u.User != nil || u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		return invalid("expected fluent+tls://HOST:PORT or fluent://HOST:PORT")
	}
	port := cmp.Or(u.Port(), fluentPort)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return invalid("invalid port")
	}
	return Receiver{Address: u.Scheme + "://" + net.JoinHostPort(u.Hostname(), port)}, nil
}

// LogReceiver returns the configured log receiver.
func LogReceiver(r barn.Reader) (Receiver, error) {
	out, _, err := barn.Get[Receiver](r, ReceiverKey)
	return out, err
}
