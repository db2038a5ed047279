package netd

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/wake"
)

// sourceState is the network configuration contributed by one source, such as an interface's lease or its static
// addresses.
type sourceState struct {
	addrs              []nodecfg.NetAddress
	gateways, dns, ntp []netip.Addr
}

// publisher merges the state of all sources and publishes the result. It is safe for concurrent use.
type publisher struct {
	netFile, resolvFile, statusDir string

	mu           sync.Mutex
	sources      map[string]sourceState
	failures     map[string]error
	missing      string // message about configured interfaces that do not exist
	missingHint  string
	clockWarning string // message and hint for a clock error that cannot be corrected
	clockHint    string
	written      string // the last published state, as JSON
	changed      chan struct{}
}

func newPublisher(o Options) *publisher {
	return &publisher{
		netFile: o.NetFile, resolvFile: o.ResolvFile, statusDir: o.StatusDir,
		sources: map[string]sourceState{}, failures: map[string]error{}, changed: make(chan struct{}),
	}
}

// set replaces the state of a source, and publishes the merged state if it changed.
func (b *publisher) set(source string, state sourceState) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sources[source] = state
	return b.publishLocked()
}

// setFailure reports that an interface cannot be configured.
func (b *publisher) setFailure(nic string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failures[nic] = err
	b.written = "" // force a rewrite of the status
	if err := b.publishLocked(); err != nil {
		b.failures[nic] = err
	}
}

// setMissing reports configured interfaces that do not exist. An empty message clears the report.
func (b *publisher) setMissing(message, hint string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.missing, b.missingHint = message, hint
	b.written = "" // force a rewrite of the status
	return b.publishLocked()
}

// setClockWarning reports a clock error. An empty message clears the report.
func (b *publisher) setClockWarning(message, hint string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.clockWarning == message {
		return nil
	}
	b.clockWarning, b.clockHint = message, hint
	b.written = "" // force a rewrite of the status
	return b.publishLocked()
}

func (b *publisher) publish() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.publishLocked()
}

// ntp returns the NTP servers, and a channel that is closed at the next change of the published state.
func (b *publisher) ntp() ([]string, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []string
	for _, a := range b.mergedLocked().NTP {
		list = append(list, a.String())
	}
	return list, b.changed
}

func (b *publisher) mergedLocked() nodecfg.NetState {
	var s nodecfg.NetState
	for _, state := range mapsx.Sorted(b.sources) {
		s.Addresses = append(s.Addresses, state.addrs...)
		s.Gateways = appendNew(s.Gateways, state.gateways)
		s.DNS = appendNew(s.DNS, state.dns)
		s.NTP = appendNew(s.NTP, state.ntp)
	}
	s.Ready = slices.ContainsFunc(s.Addresses, func(a nodecfg.NetAddress) bool {
		return a.Address.Addr().IsGlobalUnicast()
	})
	return s
}

func appendNew(to, from []netip.Addr) []netip.Addr {
	for _, a := range from {
		to = slicesx.AppendNew(to, a)
	}
	return to
}

// publishLocked writes resolv.conf, the status and the network state. The network state comes last, so that a reader
// who sees it as ready also finds the other files.
func (b *publisher) publishLocked() error {
	s := b.mergedLocked()
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if string(text) == b.written {
		return nil
	}
	if err := fsx.WriteFileAtomic(b.resolvFile, []byte(resolvConf(s.DNS)), 0o644); err != nil {
		return errs.E(errs.Internal, "write name servers", "%w", err)
	}
	if err := nodecfg.WriteStatus(b.statusDir, "netd", b.statusLocked(s)); err != nil {
		return err
	}
	if err := nodecfg.SaveNet(b.netFile, s); err != nil {
		return err
	}
	b.written = string(text)
	wake.All(&b.changed)
	return nil
}

func (b *publisher) statusLocked(s nodecfg.NetState) nodecfg.Status {
	st := nodecfg.Status{State: nodecfg.StateWaiting, Message: "no address yet", Hint: "check the cable and the DHCP server, or set a static address with runink.ip="}
	if s.Ready {
		var list []string
		for _, a := range s.Addresses {
			list = append(list, fmt.Sprintf("%s %s (%s)", a.Interface, a.Address, a.Source))
		}
		st = nodecfg.Status{State: nodecfg.StateReady, Message: strings.Join(list, ", ")}
	}
	if b.missing != "" {
		st.Message, st.Hint = st.Message+"; "+b.missing, b.missingHint
	}
	if b.clockWarning != "" {
		st.Message += "; " + b.clockWarning
		if st.Hint == "" {
			st.Hint = b.clockHint
		}
	}
	for nic, err := range mapsx.Sorted(b.failures) {
		st.State = nodecfg.StateFailed
		st.Message = fmt.Sprintf("%s: %v; %s", nic, err, st.Message)
		st.Hint = errs.HintOf(err)
	}
	return st
}

// resolvConf returns the content of resolv.conf(5). Resolvers use at most three servers.
func resolvConf(dns []netip.Addr) string {
	var b strings.Builder
	for _, a := range dns[:min(len(dns), 3)] {
		fmt.Fprintf(&b, "nameserver %s\n", a)
	}
	return b.String()
}
