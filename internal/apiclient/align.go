package apiclient

import (
	"time"

	"google.golang.org/grpc"
)

// AlignInterval shortens the interval between a node's periodic calls by up to an eighth, so that the calls of
// different nodes arrive together. The leader then wakes up less often. This matters because, for an idle leader,
// waking up for a call costs about as much as serving it.
func AlignInterval(interval time.Duration) time.Duration {
	return interval - time.Duration(time.Now().UnixNano())%max(interval/8, 1)
}

// InLargeCluster reports whether conn is or embeds the Client of a node in a large cluster. See
// Client.PrepareForElection.
func InLargeCluster(conn grpc.ClientConnInterface) bool {
	c, ok := conn.(interface{ inLargeCluster() bool })
	return ok && c.inLargeCluster()
}

func (c *Client) inLargeCluster() bool { return c.largeCluster.Load() }
