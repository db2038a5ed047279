package jobinit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/egress/localproxy"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/sdk/connector"
)

// egressClient asks the node's agent to connect to addresses outside the cluster. The agent applies the herd's
// allow-list.
type egressClient struct {
	mu    sync.Mutex
	agent *net.UnixConn
}

// serveEgress starts the job's HTTP proxy and port forwarders, which run for the lifetime of this process.
func serveEgress(rules, nodes []string, report func(error)) error {
	proxy := localproxy.Proxy{Dial: (&egressClient{}).dial, Report: report}
	l, err := net.Listen("tcp", job.Proxy)
	if err != nil {
		return err
	}
	go func() { report((&http.Server{Handler: proxy.Handler()}).Serve(l)) }()
	for _, f := range job.Forwards(rules) {
		if slices.Contains(nodes, f.Host) { // The name resolves to one of the job's own nodes.
			continue
		}
		l, err := net.Listen("tcp", f.Local.String())
		if err != nil {
			// This is not fatal, because the job may not need every server that its herd allows.
			report(fmt.Errorf("%s is reachable only through the proxy: %w", f.Host, err))
			continue
		}
		go func() { report(proxy.Forward(l, fmt.Sprint(f.Host, ":", f.Local.Port()))) }()
	}
	return nil
}

// dial connects to address through the agent. It retries while the agent is starting.
func (w *egressClient) dial(ctx context.Context, _, address string) (net.Conn, error) {
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		var c net.Conn
		agent, err := w.connect()
		if err == nil {
			c, err = connector.Ask(ctx, agent, connector.Wanted{Address: address}, address)
		}
		if e, answered := errors.AsType[*connector.Error](err); answered && e.Hint != "" {
			return nil, fmt.Errorf("%w; %s", err, e.Hint)
		} else if answered || err == nil || ctx.Err() != nil || time.Since(start) > callerTimeout {
			return c, err
		}
		if err := w.disconnect(agent); err != nil {
			return nil, err
		}
	}
}

func (w *egressClient) connect() (_ *net.UnixConn, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.agent == nil {
		w.agent, err = net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: job.EgressSocket})
	}
	return w.agent, err
}

func (w *egressClient) disconnect(agent *net.UnixConn) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if agent == nil || w.agent != agent {
		return nil
	}
	w.agent = nil
	return agent.Close()
}
