package apiclient

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// dialGaps returns the delays before each attempt of an agent to connect to a control node that is down for two
// minutes. lease is 0 for a small cluster.
func dialGaps(t *testing.T, lease time.Duration) (gaps []time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		last := time.Now()
		refuse := func(context.Context, string) (net.Conn, error) {
			mu.Lock()
			defer mu.Unlock()
			gaps, last = append(gaps, time.Since(last)), time.Now()
			return nil, syscall.ECONNREFUSED
		}
		c, err := New(Config{Addresses: []string{"n1:7460"}, TLS: &tls.Config{MinVersion: tls.VersionTLS13}, LongLived: true, Dial: refuse})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if lease > 0 {
			c.PrepareForElection(lease)
		}
		_, cc, err := c.conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		cc.Connect()
		<-time.After(2 * time.Minute)
	})
	return gaps
}

func TestLargeClustersRedialLessOften(t *testing.T) {
	for _, c := range []struct{ lease, shortest, longest time.Duration }{
		{0, 0, 4 * time.Second},
		{10 * time.Second, 10 * time.Second / 6, 4 * time.Second},
		{30 * time.Second, 5 * time.Second, 10 * time.Second},
	} {
		gaps := dialGaps(t, c.lease)
		if len(gaps) < 12 || gaps[0] != 0 {
			t.Fatalf("lease %s: got gaps %v, want an immediate attempt and regular retries", c.lease, gaps)
		}
		for _, gap := range gaps[1:] {
			if gap < c.shortest || gap > c.longest {
				t.Errorf("lease %s: got a gap of %s, want %s to %s", c.lease, gap, c.shortest, c.longest)
			}
		}
	}
}
