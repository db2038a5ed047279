// Package bmc switches a machine through its baseboard management controller, by Redfish or IPMI 2.0.
//
// A Redfish server gets the password only after it has shown the pinned certificate. IPMI uses only cipher suites that
// authenticate and encrypt.
package bmc

import (
	"context"
	"net/url"
	"time"

	"github.com/runink/runink/internal/errs"
)

// State is what a BMC says of its machine.
type State string

// Action is an order to a BMC.
type Action string

// The states and the actions.
const (
	IsOn     State = "on"
	IsOff    State = "off"
	Changing State = "changing"
	Unknown  State = "unknown"

	On    Action = "on"
	Off   Action = "off"
	Cycle Action = "cycle"
	// Shutdown presses the power button. Switch does not wait for its result.
	Shutdown Action = "shutdown"
)

// Address says how a BMC is reached.
type Address struct {
	URL         string `json:"url"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

type protocol interface {
	state(ctx context.Context) (State, error)
	order(ctx context.Context, a Action) error
	// bootOnce takes "network", "disk" or "cd".
	bootOnce(ctx context.Context, device string) error
	close()
}

// Session is a connection to a BMC, for one goroutine.
type Session struct {
	// Address has what Open has found out, so that the next session need not search: the system, or the cipher suite.
	Address Address
	protocol
}

// Open connects to a BMC.
func Open(ctx context.Context, a Address, password string) (*Session, error) {
	u, err := url.Parse(a.URL)
	if err != nil || u.Hostname() == "" || u.User.Username() == "" || u.Scheme != "redfish" && u.Scheme != "ipmi" {
		return nil, errs.E(errs.Invalid, "", "the address is not that of a BMC").WithField("url").WithHint("write redfish://USER@HOST or ipmi://USER@HOST")
	}
	s := &Session{Address: a}
	switch _, hasPassword := u.User.Password(); {
	case hasPassword:
		err = errs.E(errs.Invalid, "", "the address has a password").WithField("url").WithHint("give it on standard input")
	case u.Scheme == "redfish":
		s.protocol, err = openRedfish(ctx, u, password, a.Fingerprint)
	case a.Fingerprint != "":
		err = errs.E(errs.Invalid, "", "IPMI has no certificate").WithField("fingerprint").WithHint("leave it out")
	default:
		s.protocol, err = openIPMI(ctx, u, password)
	}
	if err != nil {
		return nil, err
	}
	s.Address.URL = u.String()
	return s, nil
}

// Close ends the session. A BMC has room for only a few.
func (s *Session) Close() { s.close() }

// State asks whether the machine is on.
func (s *Session) State(ctx context.Context) (State, error) { return s.state(ctx) }

// Switch gives an order, and waits until the BMC reports its result or ctx ends. boot may be empty.
func (s *Session) Switch(ctx context.Context, a Action, boot string) (State, error) {
	now, err := s.state(ctx)
	if err == nil && boot != "" {
		err = s.bootOnce(ctx, boot)
	}
	want := IsOn
	if a == Off || a == Shutdown {
		want = IsOff
	} else if now == IsOff {
		a = On
	}
	if err != nil || now == want && a != Cycle { // Some BMCs refuse an order that changes nothing.
		return now, err
	}
	if err := s.order(ctx, a); err != nil {
		return Unknown, err
	} else if a == Shutdown {
		return Changing, nil
	}
	for now = Unknown; ; {
		if seen, err := s.state(ctx); err == nil { // A BMC may be busy while the power changes.
			now = seen
		}
		if now == want {
			return now, nil
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
			return now, errs.E(errs.Timeout, "", "the BMC has taken the order, but the machine's state is %s", now).
				WithHint("look again with `runink node power status`; if it stays so, reset the BMC")
		}
	}
}

func unanswered(err error) error {
	return errs.E(errs.Unavailable, "", "the BMC does not answer: %v", err).WithHint("check that the control nodes reach its address; if it hangs, reset it")
}
