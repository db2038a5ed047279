package sqlendpoint

import (
	"context"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const (
	hangUpInterval = 500 * time.Millisecond
	accessInterval = 5 * time.Second
)

// watchConnection calls end once the client has closed the connection. The session does not read while a query runs, so it
// would not notice.
func watchConnection(ctx context.Context, conn net.Conn, end context.CancelCauseFunc) {
	for retry.Sleep(ctx, hangUpInterval) == nil {
		if hasHungUp(conn) {
			end(failure(codeConnectionFailure, "", "the client has closed the connection"))
		}
	}
}

// hasHungUp reads nothing, and is true even if unread messages precede the end of the input.
func hasHungUp(conn net.Conn) bool {
	socket, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return true
	}
	var events int
	err = socket.Control(func(fd uintptr) {
		events, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0) // After an error, the next call tries again.
	})
	return err != nil || events > 0
}

// watchAccess calls end once the client has lost its access. It also stops the queries that are running or idle when their
// herd erases data. If the cluster is unavailable, the session stays, but can neither start a query nor fetch from a cursor.
func (c *session) watchAccess(ctx context.Context, end context.CancelCauseFunc) {
	for retry.Sleep(ctx, accessInterval) == nil {
		if err := c.checkAccess(ctx); errs.IsAny(err, errs.Unauthenticated, errs.Denied, errs.NotFound) {
			end(err)
		}
	}
}

// checkAccess asks the cluster whether the client may read the herd, and ends the queries whose results are out of date.
func (c *session) checkAccess(ctx context.Context) error {
	// A query that starts during the call may have a newer version than the response.
	versions := map[*query]string{}
	for q, version := range c.accessVersions.Range {
		versions[q.(*query)] = version.(string)
	}
	ctx, cancel := context.WithTimeout(ctx, startupTimeout)
	defer cancel()
	resp, err := c.server.api.Resolve(ctx, &v1.ResolveQueryRequest{RequestId: apiclient.NewRequestID(), Herd: c.herd})
	if err != nil {
		return err
	}
	for q, version := range versions {
		if version != resp.GetAccessVersion() {
			q.withdraw(failure(codeRetry, "run the query again", "the herd has erased data, or your role has changed, since the query began"))
		}
	}
	return nil
}
