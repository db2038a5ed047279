package agent

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
)

// connectJob gives a job its network, the names of its nodes and the list of what it may reach outside. A job on one node
// has only its loopback.
func (t *attempt) connectJob(as *apiv1.SliceAssignment, l *apiv1.JobLaunch, ls *keeper.LaunchSpec) error {
	l.Egress = as.GetEgress().GetAllowed()
	var hosts strings.Builder
	hosts.WriteString("127.0.0.1 localhost\n::1 localhost\n")
	for _, f := range job.Forwards(l.Egress) {
		fmt.Fprintln(&hosts, f.Local.Addr(), f.Host)
	}
	n, several, err := t.network(as)
	if !several {
		ls.Host.Hosts = hosts.String() + "127.0.0.1 " + t.a.cfg.Node + "\n"
		return err
	}
	if len(l.Addresses) != len(l.Job.Shares) {
		return fmt.Errorf("the job has %d nodes and %d addresses", len(l.Job.Shares), len(l.Addresses))
	}
	for i, share := range l.Job.Shares {
		addr, err := netip.ParseAddr(l.Addresses[i])
		if err != nil {
			return err
		}
		n.Job = append(n.Job, addr)
		fmt.Fprintln(&hosts, netpol.JobAddress(i), share.Node)
	}
	ls.Net, ls.Host.Hosts = n, hosts.String()
	return t.a.cfg.Network.AddSlice(t.policy(as, n))
}

// jobPeers returns the addresses of a job's other slices. A bad address opens nothing.
func jobPeers(as *apiv1.SliceAssignment) (peers []netip.Addr) {
	for _, text := range as.JobPeers {
		if addr, err := netip.ParseAddr(text); err == nil {
			peers = append(peers, addr)
		}
	}
	return peers
}

// serveJob lets users enter a running job and makes its connections to the outside, until the caller calls stop.
func (t *attempt) serveJob(ctx context.Context, pidfd *os.File) (stop func()) {
	t.process.Store(pidfd)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	if pidfd != nil && len(t.allowed) > 0 {
		wg.Go(func() {
			if err := t.jobEgress(ctx, pidfd); err != nil && ctx.Err() == nil {
				t.log.Warn("the job gets no connections to the outside", "err", err)
			}
		})
	}
	return func() {
		t.process.Store(nil)
		cancel()
		wg.Wait()
	}
}

// jobEgress listens inside the job. A job outlives its agent, so it cannot inherit the socket as a pipeline does.
func (t *attempt) jobEgress(ctx context.Context, pidfd *os.File) error {
	var l *net.UnixListener
	if err := inSlice(pidfd, func() (err error) {
		l, err = net.ListenUnix("unixpacket", &net.UnixAddr{Name: job.EgressSocket})
		return err
	}); err != nil {
		return err
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	d := &egress.Dialer{Herd: t.herd, AnyHost: true, Through: t.a.cfg.Relay}
	d.Inside = func(a netip.Addr) bool { return t.a.inside()(a) } // nodes may join while the job runs
	for _, rule := range t.allowed {
		d.Rules = append(d.Rules, egress.Rule(rule))
	}
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return err
		}
		// One at a time, so that the limit on connections holds for the whole job.
		egress.Serve(ctx, c, d, func(err error) { t.log.Warn("connection refused", "err", err) })
	}
}
