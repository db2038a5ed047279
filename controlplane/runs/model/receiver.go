package model

import (
	"net"
	"net/url"
	"strconv"

	"github.com/runink/runink/internal/errs"
)

// ReceiverKey holds where nodes send the logs of slices.
const ReceiverKey = "/logreceiver"

// Receiver is its value, and the payload of CmdLogReceiver. An empty address: nowhere.
type Receiver struct {
	Address string `json:"address,omitempty"` // fluent://host:port
}

// fluentPort is where receivers of Fluent Forward listen if nothing else is said.
const fluentPort = "24224"

// ReceiverOf reads an address as people write it.
func ReceiverOf(address string) (Receiver, error) {
	if address == "" {
		return Receiver{}, nil
	}
	bad := func(why string) (Receiver, error) {
		return Receiver{}, errs.E(errs.Invalid, "set log receiver", "%q: %s", address, why).WithField("address").
			WithHint("for example fluent://logs.example.com:%s", fluentPort)
	}
	u, err := url.Parse(address)
	if err != nil {
		return bad(err.Error())
	}
	if u.Scheme != "fluent" || u.Hostname() == "" || u.User != nil || u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		return bad("it is not fluent://HOST:PORT")
	}
	port := u.Port()
	if port == "" {
		port = fluentPort
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return bad("there is no such port")
	}
	return Receiver{Address: "fluent://" + net.JoinHostPort(u.Hostname(), port)}, nil
}

// LogReceiver returns where logs are sent.
func LogReceiver(r Reader) (Receiver, error) {
	out, _, err := Get[Receiver](r, ReceiverKey)
	return out, err
}
