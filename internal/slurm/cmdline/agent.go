package cmdline

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job/plain"
)

const (
	// Patience covers the restart of an agent and the election of a leader.
	Patience = time.Minute
	// QuietFor is how long a command retries before it tells the user.
	QuietFor = 5 * time.Second
)

// Backoff is the next pause between two attempts.
type Backoff time.Duration

// Wait pauses, and makes the next pause longer.
func (b *Backoff) Wait(ctx context.Context) error {
	d := max(20*time.Millisecond, time.Duration(*b))
	*b = Backoff(min(d+d/4, 2*time.Second))
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// Transient reports whether a call may succeed if it is repeated.
func Transient(err error) bool {
	return errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Timeout)
}

// Retry repeats a call while the agent or the control plane is away. A request that changes something must keep its id.
func (p *Process) Retry(ctx context.Context, call func() error) error {
	if _, err := os.Stat(filepath.Dir(p.Socket)); err != nil {
		return errs.E(errs.NotFound, "", "this host takes no jobs: %w", err).WithHint("log in to a submit host of the cluster")
	}
	var pause Backoff
	for start, told := time.Now(), false; ; {
		err := call()
		if !Transient(err) || time.Since(start) > Patience || pause.Wait(ctx) != nil {
			return err
		}
		if !told && time.Since(start) > QuietFor {
			told = true
			p.Notice("%v; trying again", err)
		}
	}
}

func (p *Process) ask(ctx context.Context, req plain.Request) (answer plain.Answer, err error) {
	err = p.Retry(ctx, func() (err error) {
		answer, err = p.askOnce(ctx, req)
		return err
	})
	return answer, err
}

func (p *Process) askOnce(ctx context.Context, req plain.Request) (plain.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	return plain.Ask(ctx, plain.Beside(p.Socket), req)
}

// CheckCluster refuses a --clusters that names another cluster.
func (p *Process) CheckCluster(ctx context.Context, o *Options) error {
	if !o.Has("clusters") {
		return nil
	}
	site, err := p.ask(ctx, plain.Request{Cluster: true})
	if err != nil {
		return err
	}
	if name := o.Text("clusters"); name != "all" && name != site.Cluster {
		o.Fail("clusters", Unsupported("other clusters").WithHint("this cluster is %s", site.Cluster))
	}
	p.Cluster = site.Cluster
	return o.Err
}
