package egress

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

func TestRuleCheck(t *testing.T) {
	for rule, good := range map[Rule]bool{
		"db.example.org:5432": true, "*.example.org:443": true, "10.1.0.0/16:*": true, "[fd00::1]:443": true, "10.0.0.7:80": true,
		"db.example.org": false, "*:443": false, ":443": false, "a.*.org:443": false, "db:99999": false, "10.1.0.0/99:1": false, "u@db:1": false,
	} {
		if err := rule.Check(); (err == nil) != good {
			t.Errorf("Check(%s) = %v, want valid = %t", rule, err, good)
		}
	}
}

func TestRules(t *testing.T) {
	rules := Rules{"db.example.org:5432", "*.Example.net:443", "10.1.0.0/16:80", "127.0.0.1:9000"}
	for address, want := range map[string]bool{
		"db.example.org:5432": true, "DB.example.org:5432": true, "db.example.org:5433": false, "a.b.example.net:443": true, "example.net:443": false,
		"evilexample.net:443": false, "anything:80": true, "localhost:9000": true, "db.example.org": false,
	} {
		if rules.AllowsAtSubmission(address) != want {
			t.Errorf("MaySubmit(%s) = %v, want %v", address, !want, want)
		}
	}
}

// A destination is checked both by its host name and by each address that it resolves to.
func TestAllowed(t *testing.T) {
	d := &Dialer{
		Herd: "sales", Rules: Rules{"db.example.org:5432", "10.1.0.0/16:5432", "10.9.0.1:5432", "fd00::/8:5432"},
		IsInternal: func(a netip.Addr) bool { return netip.MustParsePrefix("10.9.0.0/24").Contains(a) },
	}
	for _, c := range []struct {
		host, address string
		want          string // part of the error
	}{
		{"db.example.org", "192.0.2.7", ""},
		{"other.example.org", "192.0.2.7", "may not connect"},
		{"other.example.org", "10.1.2.3", ""},
		{"db.example.org", "127.0.0.1", "of the machine or the cluster"},
		{"db.example.org", "169.254.169.254", "of the machine or the cluster"},
		{"db.example.org", "fd00:ec2::254", "of the machine or the cluster"},
		{"db.example.org", "10.9.0.2", "of the machine or the cluster"},
		{"db.example.org", "10.9.0.1", ""}, // an operator allowed exactly this address
		{"db.example.org", "::ffff:127.0.0.1", "of the machine or the cluster"},
		{"db.example.org", "0.0.0.0", "of the machine or the cluster"},
	} {
		dest := netip.AddrPortFrom(netip.MustParseAddr(c.address).Unmap(), 5432)
		err := d.checkAddress(t.Context(), c.host, "5432", dest)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(errs.HintOf(err), "egress allow sales")) {
			t.Errorf("checkAddress(%s, %s) = %v, want %q", c.host, c.address, err, c.want)
		}
	}
}

// An address is not allowed if a lookup finds that it belongs to a node, or if the lookup fails.
func TestLookupInternal(t *testing.T) {
	for _, c := range []struct {
		internal  bool
		err, want error
	}{{false, nil, nil}, {true, nil, errs.Denied}, {false, errs.Unavailable, errs.Unavailable}} {
		d := &Dialer{Rules: Rules{"db.example.org:1"}, LookupInternal: func(context.Context, netip.Addr) (bool, error) { return c.internal, c.err }}
		if err := d.checkAddress(t.Context(), "db.example.org", "1", netip.MustParseAddrPort("192.0.2.7:1")); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestNameWithoutAddress(t *testing.T) {
	d := &Dialer{Hosts: []string{"empty.example.org:1"}, Lookup: func(context.Context, string) ([]netip.Addr, error) { return nil, nil }}
	if c, err := d.Dial(t.Context(), "empty.example.org:1"); c != nil || !errors.Is(err, errs.Unavailable) {
		t.Errorf("Dial = %v, %v; want Unavailable", c, err)
	}
}

// A slice gets a bidirectional connection that supports half-close, both directly and through a relay.
func TestServe(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				b, _ := io.ReadAll(c) // a read error shows up as the wrong reply
				_, _ = c.Write([]byte(strings.ToUpper(string(b))))
			}()
		}
	}()
	address := l.Addr().String()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	outer, relayFile, err := Pair()
	if err != nil {
		t.Fatal(err)
	}
	go ServeRelay(ctx, outer)
	relay, err := NewRelay(relayFile)
	if err != nil {
		t.Fatal(err)
	}
	for name, through := range map[string]*Relay{"directly": nil, "through a relay": relay} {
		t.Run(name, func(t *testing.T) {
			node, slice, err := Pair()
			if err != nil {
				t.Fatal(err)
			}
			refusals := make(chan error, 1)
			d := &Dialer{Herd: "sales", Hosts: []string{address, "127.0.0.1:1"}, Rules: Rules{Rule(address)}, Relay: through}
			go Serve(ctx, node, d, 1, func(err error) { refusals <- err })
			sliceConn := socket(t, slice)
			c, err := connector.Ask(ctx, sliceConn, connector.Wanted{Address: address}, address)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte("hello")); err != nil {
				t.Fatal(err)
			}
			if err := c.(duplex).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			if b, err := io.ReadAll(c); err != nil || string(b) != "HELLO" {
				t.Errorf("reply = %q, %v; want \"HELLO\"", b, err)
			}
			for _, denied := range []string{"127.0.0.1:1", "127.0.0.1:2"} { // port 1 matches no herd rule, and port 2 is not declared by the pipeline
				_, err = connector.Ask(ctx, sliceConn, connector.Wanted{Address: denied}, denied)
				if e, ok := errors.AsType[*connector.Error](err); !ok || !e.Permanent || e.Hint == "" {
					t.Errorf("Ask(%s) = %v, want a permanent error with a hint", denied, err)
				}
				if err := <-refusals; !errors.Is(err, errs.Denied) {
					t.Errorf("onDenied was called with %v, want Denied", err)
				}
			}
			var open []net.Conn
			for range maxConnections {
				c, err := connector.Ask(ctx, sliceConn, connector.Wanted{Address: address}, address)
				if err != nil {
					if len(open) < maxConnections-2 || !strings.Contains(err.Error(), "too many open connections") {
						t.Fatalf("connection %d: %v", len(open), err)
					}
					break
				}
				open = append(open, c)
			}
			if _, err := connector.Ask(ctx, sliceConn, connector.Wanted{Address: address}, address); err == nil {
				t.Error("the connection limit was not enforced")
			}
			for _, c := range open {
				c.Close()
			}
		})
	}
}

// Slices that share a process may open as many connections as they could in separate processes, and no more.
func TestConnectionLimitGrowsWithSlices(t *testing.T) {
	for _, slices := range []int{1, 2, 3} {
		l, err := net.Listen("tcp", "127.0.0.1:0") // its backlog holds the connections
		if err != nil {
			t.Fatal(err)
		}
		node, slice, err := Pair()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		address, sliceConn := l.Addr().String(), socket(t, slice)
		go Serve(ctx, node, &Dialer{Hosts: []string{address}, Rules: Rules{Rule(address)}}, slices, func(error) {})
		var open []net.Conn
		for err == nil && len(open) <= slices*maxConnections {
			var c net.Conn
			if c, err = connector.Ask(ctx, sliceConn, connector.Wanted{Address: address}, address); err == nil {
				open = append(open, c)
			}
		}
		if len(open) != slices*maxConnections || !strings.Contains(err.Error(), "too many open connections") {
			t.Errorf("%d slices opened %d connections, want %d: %v", slices, len(open), slices*maxConnections, err)
		}
		cancel()
		l.Close()
		for _, c := range open {
			c.Close()
		}
	}
}

func socket(t *testing.T, f *os.File) *net.UnixConn {
	t.Helper()
	c, err := net.FileConn(f)
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*net.UnixConn)
}

// A wildcard host in a pipeline is still limited by the herd's rules.
func TestWildcardHosts(t *testing.T) {
	const pattern = "*.kafka.example.org:9092"
	d := &Dialer{Hosts: []string{pattern}}
	for address, want := range map[[2]string]bool{
		{"b-7.Kafka.example.org", "9092"}: true, {"b-7.kafka.example.org", "9093"}: false, {"kafka.example.org", "9092"}: false, {"akafka.example.org", "9092"}: false,
	} {
		if d.isDeclared(address[0], address[1]) != want {
			t.Errorf("isDeclared(%v) = %t, want %t", address, !want, want)
		}
	}
	for rule, want := range map[Rule]bool{pattern: true, "*.example.org:*": true, "b-1.kafka.example.org:9092": false, "*.eu.kafka.example.org:9092": false} {
		if (Rules{rule}).AllowsAtSubmission(pattern) != want {
			t.Errorf("rule %s: MaySubmit = %t, want %t", rule, !want, want)
		}
	}
	if err := d.checkAddress(t.Context(), "b-7.kafka.example.org", "9092", netip.MustParseAddrPort("192.0.2.7:9092")); errs.KindOf(err) != errs.Denied {
		t.Errorf("checkAddress without a herd rule = %v, want Denied", err)
	}
}
