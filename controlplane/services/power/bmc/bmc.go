// Package bmc switches a machine through its baseboard management controller, by Redfish or IPMI 2.0.
//
// A Redfish server gets the password only after it has shown the pinned certificate. IPMI uses only cipher suites that
// authenticate and encrypt.
package bmc

import (
	"context"
	"errors"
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

	// A protocol tells the two kinds of Changing apart.
	poweringOn  State = "powering on"
	poweringOff State = "powering off"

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
	// order fails with errNoCycle, or with errs.Conflict if the BMC may be carrying out an earlier order.
	order(ctx context.Context, a Action) error
	// bootOnce takes "network", "http", "disk" or "cd".
	bootOnce(ctx context.Context, device string) error
	close()
}

var errNoCycle = errors.New("the BMC has no order for a power cycle")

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
func (s *Session) State(ctx context.Context) (State, error) {
	state, err := s.state(ctx)
	if state == poweringOn || state == poweringOff {
		state = Changing
	}
	return state, err
}

// Switch gives an order, and waits until the BMC reports its result. If ctx ends first, the results are those of Order:
// some machines need a minute.
func (s *Session) Switch(ctx context.Context, a Action, boot string) (State, error) {
	state, err := s.Order(ctx, a, boot)
	if state == Changing && a != Shutdown && s.await(ctx, a.result()) {
		return a.result(), nil
	}
	return state, err
}

func (a Action) result() State {
	if a == Off || a == Shutdown {
		return IsOff
	}
	return IsOn
}

// Order gives an order unless the machine is in that state already. boot may be empty. The state is Changing if the BMC has
// accepted the order, and also, with an error, if the BMC has refused it because an earlier order may be under way.
func (s *Session) Order(ctx context.Context, a Action, boot string) (State, error) {
	now, err := s.state(ctx)
	if err == nil && boot != "" {
		err = s.bootOnce(ctx, boot)
	}
	if err != nil {
		return Unknown, err
	}
	if a == Cycle && now == IsOff {
		a = On
	}
	switch { // Some BMCs refuse an order that changes nothing.
	case a != Cycle && now == a.result():
		return now, nil
	case a == On && now == poweringOn:
		return Changing, nil
	case a == On && now == poweringOff:
		return s.startWhenOff(ctx)
	}
	switch err := s.order(ctx, a); {
	case errors.Is(err, errNoCycle):
		if err := s.order(ctx, Off); err != nil {
			return Unknown, err
		}
		return s.startWhenOff(ctx)
	case err == nil, errors.Is(err, errs.Conflict) && (a == On || a == Off):
		return Changing, err
	default:
		return Unknown, err
	}
}

func (s *Session) startWhenOff(ctx context.Context) (State, error) {
	if !s.await(ctx, IsOff) {
		return Unknown, errs.E(errs.Timeout, "", "the machine is still switching off, so it was not switched on").
			WithHint("repeat the command when `runink node power status` says off")
	}
	return s.Order(ctx, On, "")
}

// await reports whether the machine reaches a state before ctx ends.
func (s *Session) await(ctx context.Context, want State) bool {
	for {
		if now, err := s.state(ctx); err == nil && now == want { // A BMC may fail to answer while the power changes.
			return true
		}
		if !pause(ctx) {
			return false
		}
	}
}

// pause waits between two requests to a BMC. It returns false if ctx ends first.
func pause(ctx context.Context) bool {
	select {
	case <-time.After(500 * time.Millisecond):
		return true
	case <-ctx.Done():
		return false
	}
}

func unanswered(err error) error {
	return errs.E(errs.Unavailable, "", "the BMC does not answer: %v", err).WithHint("check that the control nodes reach its address; if it hangs, reset it")
}
