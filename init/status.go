package pid1

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// watchStatus prints a line whenever a component's status changes, and a summary line whenever the node's overall
// status changes. It polls once a second, and more often until the node is ready, because an operator may be
// waiting. Polling is sufficient: the files are small, in memory, and written only a few times in a node's lifetime.
func (m *machine) watchStatus(ctx context.Context, services []*service) {
	seen := map[string]nodecfg.Status{}
	var lastSummary string
	services = append(slices.Clip(services), &service{name: nodecfg.HealthStatus})
	for {
		for _, s := range services {
			st, err := nodecfg.ReadStatus(nodecfg.StatusDir, s.name)
			if errors.Is(err, errs.NotFound) {
				continue
			}
			if err != nil {
				st = nodecfg.Status{State: nodecfg.StateFailed, Message: err.Error()}
			}
			if old, ok := seen[s.name]; !ok || !equalStatus(old, st) {
				seen[s.name] = st
				m.con.printLine(statusLine(s.name, st))
			}
		}
		net, err := nodecfg.LoadNet(nodecfg.NetFile)
		if err != nil && !errors.Is(err, errs.NotFound) {
			m.log.Warn("cannot read the network state", "err", err)
		}
		if l := m.nodeLine(seen, net); l != lastSummary {
			lastSummary = l
			m.con.printf("%s", l)
		}
		delay := time.Second
		if !strings.HasPrefix(lastSummary, string(nodecfg.StateReady)) {
			delay = 100 * time.Millisecond
		}
		if retry.Sleep(ctx, delay) != nil {
			return
		}
	}
}

func equalStatus(a, b nodecfg.Status) bool {
	return a.State == b.State && a.Message == b.Message && a.Hint == b.Hint && maps.Equal(a.Detail, b.Detail)
}

// statusLine formats a status as "status NAME: STATE: message (detail=…) what to do: hint".
func statusLine(name string, s nodecfg.Status) string {
	var b strings.Builder
	b.WriteString("status " + name + ": " + string(s.State))
	if s.Message != "" {
		b.WriteString(": " + s.Message)
	}
	for k, value := range mapsx.Sorted(s.Detail) {
		b.WriteString(" " + k + "=" + value)
	}
	if s.Hint != "" {
		b.WriteString("; what to do: " + s.Hint)
	}
	return b.String()
}

// nodeLine returns a one-line summary of the node: "ready node=n1 role=… addresses=… …". The first word is the
// state of the node's main component.
func (m *machine) nodeLine(seen map[string]nodecfg.Status, net nodecfg.NetState) string {
	main := "server"
	if m.cfg.Role.Worker() {
		main = "agent"
	}
	// Until the main component reports a status, use the status of the server or, failing that, of the join process.
	state := nodecfg.StateStarting
	for _, name := range []string{main, "server", "join"} {
		if s, ok := seen[name]; ok {
			state = s.State
			break
		}
	}
	detail := func(key string) string {
		for _, name := range []string{"agent", "server", "join"} {
			if v := seen[name].Detail[key]; v != "" {
				return v
			}
		}
		return "unknown"
	}
	addrs := globalAddresses(net)
	if len(addrs) == 0 {
		addrs = []string{"none"}
	}
	return strings.Join([]string{
		string(state),
		"node=" + m.cfg.Node, "role=" + string(m.cfg.Role), "addresses=" + strings.Join(addrs, ","),
		"fingerprint=" + detail(nodecfg.DetailFingerprint), "cluster=" + m.cfg.Cluster + "/" + detail(nodecfg.DetailCluster),
		"leader=" + detail(nodecfg.DetailLeader), "image=" + m.image.Version,
	}, " ")
}

func globalAddresses(net nodecfg.NetState) (addrs []string) {
	for _, a := range net.Addresses {
		if ip := a.Address.Addr(); ip.IsGlobalUnicast() {
			addrs = append(addrs, ip.String())
		}
	}
	return addrs
}
