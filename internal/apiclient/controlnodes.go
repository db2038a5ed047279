package apiclient

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/trust/pki"
)

// ControlNodesHeader is the response header in which the leader lists the API addresses of all control nodes.
const ControlNodesHeader = "runink-control-nodes"

// learnedNodes is the client's copy of the list in Config.Store.
type learnedNodes struct {
	mu sync.Mutex // acquired before Client.mu
	pki.ControlNodes
	unsaved bool // the stored list is outdated or damaged
}

// loadControlNodes sets the client's addresses. A damaged list must not keep a node from the configured addresses.
func (c *Client) loadControlNodes() {
	if c.cfg.Store != "" {
		var err error
		if c.learned.ControlNodes, err = c.cfg.Store.ControlNodes(); err != nil {
			c.cfg.Log.Warn("ignoring the stored list of control nodes", "err", err)
			c.learned.unsaved = true
		}
	}
	c.addrs = c.learned.Addresses(c.cfg.Addresses)
}

// LearnControlNodes makes the client use and store the leader's list of control nodes. It does nothing if the list is
// empty or Config.Store is not set. A failed write is logged, and repeated with the next list.
func (c *Client) LearnControlNodes(current []string) {
	if len(current) == 0 || c.cfg.Store == "" {
		return
	}
	l := &c.learned
	l.mu.Lock()
	defer l.mu.Unlock()
	changed := !slices.Equal(current, l.Current)
	if changed {
		l.ControlNodes = l.Update(current)
		c.setAddresses(l.Addresses(c.cfg.Addresses))
	}
	if !changed && !l.unsaved {
		return
	}
	err := c.cfg.Store.SaveControlNodes(l.ControlNodes)
	l.unsaved = err != nil
	if err != nil && changed {
		c.cfg.Log.Warn("cannot store the list of control nodes", "err", err)
	}
}

// learnInterval is shorter than the replacement of a control node takes.
const learnInterval = 10 * time.Second

// KeepLearning calls the leader regularly until ctx is done. It is for a service that may make no other call for weeks.
func (c *Client) KeepLearning(ctx context.Context) {
	for c.cfg.Store != "" && retry.Sleep(ctx, c.cfg.TimeScale.Apply(learnInterval)) == nil {
		if _, err := v1.NewIdentityServiceClient(c).WhoAmI(ctx, &v1.WhoAmIRequest{}); err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("cannot ask for the current control nodes", "err", err)
		}
	}
}

// ForEachNode calls f concurrently with a connection to each known control node, and waits for the calls. The
// connections neither retry nor follow the leader.
func (c *Client) ForEachNode(f func(grpc.ClientConnInterface)) error {
	_, conns, _, err := c.candidates()
	var calls sync.WaitGroup
	for _, cc := range conns {
		calls.Go(func() { f(cc) })
	}
	calls.Wait()
	return err
}

// setAddresses replaces the addresses. It keeps the one in use, which has just responded.
func (c *Client) setAddresses(addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	inUse := c.addrs[c.current]
	addrs = slicesx.AppendNew(addrs, inUse)
	c.addrs, c.current = addrs, slices.Index(addrs, inUse)
	for addr, cc := range c.conns {
		if !slices.Contains(addrs, addr) {
			c.retired = append(c.retired, cc)
			delete(c.conns, addr)
		}
	}
}
