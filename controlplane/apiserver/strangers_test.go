package apiserver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// logged is how many entries the audit log has.
func (c *testCluster) logged() int {
	c.t.Helper()
	l, err := v1.NewAuditServiceClient(c.operator()).List(c.ctx(), &v1.ListAuditRequest{Limit: 1000})
	if err != nil {
		c.t.Fatal(err)
	}
	return len(l.GetEntries())
}

// Who holds no secret of a token leaves nothing in the log, and the operator sees that they tried. Who
// holds that of a spent token is on record a few times.
func TestStrangersWriteNothing(t *testing.T) {
	c := newTestCluster(t)
	n1 := c.bootstrap()
	join := func(token, ca string) error {
		n := c.node("w1", []string{n1.addr}, token)
		delete(c.nodes, "w1")
		n.cfg.Role, n.cfg.CA = "worker", ca
		_, err := apiclient.Join(c.ctx(), n.joinOptions())
		return err
	}
	spent := c.token("w1", "worker")
	if _, err := v1.NewNodeServiceClient(c.operator()).RevokeToken(c.ctx(), &v1.RevokeTokenRequest{Id: spent.GetId()}); err != nil {
		t.Fatal(err)
	}
	before := c.logged()
	if err := join("rt_aaaaaaaa_"+strings.Repeat("a", 32), c.rootPin()); !errors.Is(err, errs.Denied) {
		t.Fatal(err)
	}
	if err := join(spent.GetToken(), "sha256:"+strings.Repeat("0", 64)); !errors.Is(err, errs.Unauthenticated) {
		t.Fatal(err)
	}
	c.eventually("what was turned away", func() error {
		for _, action := range []string{identity.CmdJoin, identity.CmdRefused} {
			if e := c.audit(action); len(e) != 1 || e[0].Outcome != "denied" || e[0].Detail["remote"] != "127.0.0.1" || e[0].Detail["reason"] == "" {
				return fmt.Errorf("of %s there is %v", action, e)
			}
		}
		return nil
	})
	if after := c.logged(); after != before {
		t.Errorf("%d entries are in the log that %d were in", after, before)
	}
	for range 8 {
		if err := join(spent.GetToken(), c.rootPin()); !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), "was revoked") {
			t.Fatal(err)
		}
	}
	if after := c.logged(); after != before+5 {
		t.Errorf("a spent token made %d entries, want 5", after-before)
	}
}

// One address without certificates has a part of the calls and connections. Others, and whoever shows a
// certificate, go on.
func TestStrangersOfOneAddress(t *testing.T) {
	c := newTestCluster(t)
	n1 := c.bootstrap()
	open := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}} // who answers is not asked here
	from := func(ip string) *net.Dialer { return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}} }
	client := func(ip string) *grpc.ClientConn {
		t.Helper()
		cc, err := grpc.NewClient("passthrough:///"+n1.addr, grpc.WithTransportCredentials(credentials.NewTLS(open)),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
				return from(ip).DialContext(ctx, "tcp", addr)
			}))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cc.Close() })
		return cc
	}
	ask := func(cc *grpc.ClientConn) error {
		_, err := v1.NewJoinServiceClient(cc).Clock(c.ctx(), &v1.ClockRequest{})
		return err
	}
	loud, quiet := client("127.0.0.1"), client("127.0.0.2")
	ctx, end := context.WithCancel(c.ctx())
	defer end()
	for range strangerCallsEach { // calls whose request never comes
		if _, err := loud.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, v1.JoinService_Clock_FullMethodName); err != nil {
			t.Fatal(err)
		}
	}
	c.eventually("a call too many", func() error { // the others may be on their way yet
		if err := ask(loud); status.Code(err) != codes.Unavailable {
			return fmt.Errorf("it ended with %v", err)
		}
		return nil
	})
	if err := ask(quiet); err != nil {
		t.Errorf("another address: %v", err)
	}
	if _, err := v1.NewJoinServiceClient(c.operator()).Clock(c.ctx(), &v1.ClockRequest{}); err != nil {
		t.Errorf("an operator of the same address: %v", err)
	}
	end()
	c.eventually("calls that ended are free again", func() error { return ask(loud) })

	connect := func(ip string) (net.Conn, error) {
		conn, err := tls.DialWithDialer(from(ip), "tcp", n1.addr, open)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { conn.Close() })
		_, err = conn.Read(make([]byte, 1)) // the settings of HTTP/2
		return conn, err
	}
	var last net.Conn
	for range strangerConnsEach {
		conn, err := connect("127.0.0.3")
		if err != nil {
			t.Fatal(err)
		}
		last = conn
	}
	if _, err := connect("127.0.0.3"); err == nil {
		t.Error("a connection too many was served")
	}
	if _, err := connect("127.0.0.4"); err != nil {
		t.Errorf("another address: %v", err)
	}
	last.Close()
	c.eventually("a connection that was closed is free again", func() error {
		_, err := connect("127.0.0.3")
		return err
	})
}
