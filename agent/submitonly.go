package agent

import (
	"context"
	"net/netip"
	"os"
	"syscall"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
)

// A submit-only node serves the Slurm commands and runs no slices. It therefore has no keeper and no network policy, and
// needs neither cgroup v2 nor a recent kernel. It reports no capacity, so the scheduler assigns it nothing.

func errSubmitOnly() error {
	return errs.E(errs.Invalid, "", "this node only submits jobs").WithHint("run `runink leave`, and join again without --submit-only")
}

// noKeeper is the Keeper of a submit-only node.
type noKeeper struct{}

func (noKeeper) Capabilities(context.Context) (*keeper.Capabilities, error) {
	return &keeper.Capabilities{Policies: true}, nil
}

func (noKeeper) SetDeadline(_ context.Context, deadline time.Duration) (time.Duration, error) {
	return deadline, nil
}

func (noKeeper) Launch(context.Context, *keeper.LaunchSpec, []*os.File) (*keeper.Handle, error) {
	return nil, errSubmitOnly()
}

func (noKeeper) Thaw(context.Context, []string) error         { return nil }
func (noKeeper) List(context.Context) ([]keeper.Slice, error) { return nil, nil }
func (noKeeper) Ack(context.Context, string) error            { return nil }

func noSlice(id string) error { return errs.E(errs.NotFound, "", "this node has no slice %s", id) }

func (noKeeper) Get(_ context.Context, id string) (*keeper.Slice, error) { return nil, noSlice(id) }
func (noKeeper) Attach(_ context.Context, id string) (*keeper.Attachment, error) {
	return nil, noSlice(id)
}
func (noKeeper) Signal(_ context.Context, id string, _ syscall.Signal) error { return noSlice(id) }
func (noKeeper) SetCPU(_ context.Context, id string, _ int64) error          { return noSlice(id) }
func (noKeeper) Kill(_ context.Context, id, _ string) error                  { return noSlice(id) }

// noNetwork is the Network of a submit-only node. It has a key, because other nodes reject a peer without one.
type noNetwork struct{ key netpol.Key }

func (noNetwork) Adopt([]netpol.Slice) error   { return nil }
func (noNetwork) AddSlice(netpol.Slice) error  { return errSubmitOnly() }
func (noNetwork) RemoveSlice(netip.Addr) error { return nil }
func (noNetwork) SetPeers([]*apiv1.Peer) error { return nil }
func (n noNetwork) PublicKey() []byte          { return n.key[:] }
func (noNetwork) NotEnforced() []string        { return nil }

// MakeSubmitOnly configures a submit-only node. wireGuardKey is the node's private key.
func (c *Config) MakeSubmitOnly(wireGuardKey []byte) error {
	if len(wireGuardKey) != len(netpol.Key{}) {
		return errs.E(errs.Invalid, "start agent", "invalid WireGuard key length %d", len(wireGuardKey))
	}
	c.submitOnly = true
	c.Keeper, c.Network = noKeeper{}, noNetwork{netpol.Key(wireGuardKey).Public()}
	c.NotEnforced, c.Jobs.Systems = nil, ""
	return nil
}

// runsJobs reports whether the node can be assigned batch jobs.
func (c *Config) runsJobs() bool { return c.Jobs.Enabled() && !c.submitOnly }
