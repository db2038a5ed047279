package runtime

import (
	"context"
	"errors"
	"net"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/sdk/connector"
)

// enableEgress lets the slice's steps connect, through the node, to the addresses that they declare. If the node
// denies a connection, the slice fails, because every other row would fail the same way and the run must report the
// cause.
func (s *slice) enableEgress(env *engine.Env, fail context.CancelCauseFunc) error {
	planned := s.plan.FindSlice(plannedName(s.spec))
	if planned == nil {
		return nil // the engine reports the unknown slice
	}
	addresses, err := env.Egress(planned)
	if err != nil || len(addresses) == 0 {
		return err
	}
	if s.spec.Egress == 0 {
		return errs.E(errs.Unimplemented, "set up egress", "this cluster's release does not support @egress").WithHint("upgrade the cluster's nodes")
	}
	s.stepsUseEgress = true
	dial, err := connector.Through(s.spec.Egress)
	if err != nil {
		return errs.E(errs.Internal, "set up egress", "%w", err)
	}
	env.Ctx.WithEgress(addresses, func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
			fail(errs.E(errs.Denied, "", "%w", e.Err).WithHint("%s", e.Hint))
		}
		return c, err
	})
	return nil
}

// checkEgress returns an error once the agent that served the slice's connections has exited. Its successor cannot
// serve them.
func (s *slice) checkEgress() error {
	if s.spec.Egress == 0 {
		return nil
	}
	socket := []unix.PollFd{{Fd: int32(s.spec.Egress)}}
	if _, err := unix.Poll(socket, 0); err != nil {
		s.log.Warn("cannot check the socket for outbound connections", "error", err) // The task's next failure checks again.
		return nil
	}
	if socket[0].Revents&unix.POLLHUP == 0 {
		return nil
	}
	return errs.E(errs.Unavailable, "run tasks", "the slice lost its connections when the node's agent restarted")
}
