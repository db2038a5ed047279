package cmdline

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slurm/job/plain"
)

const (
	// RetryTimeout is how long a command retries a call. It is long enough for an agent restart or a leader election.
	RetryTimeout = time.Minute
	// RetryNoticeDelay is how long a command retries silently before it prints a notice.
	RetryNoticeDelay = 5 * time.Second
)

// NewBackoff returns the delays between the attempts or polls of a command.
func NewBackoff() retry.Backoff { return retry.Gradual(20*time.Millisecond, 2*time.Second) }

// Retry retries a call while the agent or the control plane is unavailable. A request that modifies state must keep
// the same request ID across retries.
func (p *Process) Retry(ctx context.Context, call func() error) error {
	if _, err := os.Stat(filepath.Dir(p.Socket)); err != nil {
		return errs.E(errs.NotFound, "", "this host does not accept jobs: %w", err).WithHint("log in to a submit host of the cluster")
	}
	backoff := NewBackoff()
	for start, notified := time.Now(), false; ; {
		err := call()
		if !errs.IsTransient(err) {
			return err
		}
		if time.Since(start) > RetryTimeout || backoff.Wait(ctx) != nil {
			return p.Outage(err)
		}
		if !notified && time.Since(start) > RetryNoticeDelay {
			notified = true
			p.Notice("%v; retrying", p.Outage(err))
		}
	}
}

// Outage words a transient error for the user of a Slurm command, who has neither contexts nor --address.
func (p *Process) Outage(err error) error {
	conn, dialErr := net.Dial("unix", p.Socket)
	if dialErr != nil {
		return errs.E(errs.Unavailable, "reach Runink's agent on this host", "%w", dialErr).
			WithHint("try again later, or ask an operator to check runink-agent.service")
	}
	conn.Close()
	const hint = "try again later, or ask an operator to run `runink doctor`"
	if errors.Is(err, errs.Timeout) {
		return errs.E(errs.Timeout, "", "Runink's control plane has not answered in time").WithHint(hint)
	}
	return errs.E(errs.Unavailable, "", "%w", err).WithHint(hint)
}

func (p *Process) callAgent(ctx context.Context, req plain.Request) (resp plain.Response, err error) {
	err = p.Retry(ctx, func() (err error) {
		resp, err = p.callAgentOnce(ctx, req)
		return err
	})
	return resp, err
}

func (p *Process) callAgentOnce(ctx context.Context, req plain.Request) (plain.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, RetryTimeout)
	defer cancel()
	return plain.Call(ctx, plain.SocketPath(p.Socket), req)
}

// CheckCluster rejects a --clusters value that refers to another cluster, unless MayIgnore allows it.
func (p *Process) CheckCluster(ctx context.Context, o *Options) error {
	if !o.Has("clusters") {
		return nil
	}
	site, err := p.callAgent(ctx, plain.Request{Cluster: true})
	if err != nil {
		return err
	}
	if namesOtherCluster(o, site.Cluster) && p.MayIgnore(o, "clusters") {
		p.Notice("Runink ignores --clusters=%.80s %s and uses this cluster, %s", o.Text("clusters"), o.settings["clusters"].variableText(), site.Cluster)
		o.Remove("clusters")
		return o.Err
	}
	CheckClusterName(o, site.Cluster)
	p.Cluster = site.Cluster
	return o.Err
}

func namesOtherCluster(o *Options, cluster string) bool {
	return o.Has("clusters") && o.Text("clusters") != "all" && o.Text("clusters") != cluster
}

// CheckClusterName records an error in o.Err if --clusters names another cluster.
func CheckClusterName(o *Options, cluster string) {
	if namesOtherCluster(o, cluster) {
		o.Fail("clusters", Unsupported("other clusters").WithHint("this cluster is %s", cluster))
	}
}
