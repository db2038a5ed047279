package barn

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/tools/testenv"
)

// testCA issues certificates for the replicas in a test.
type testCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "root"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	a := &testCA{cert, key, x509.NewCertPool()}
	a.pool.AddCert(cert)
	return a
}

// transport returns a Transport that trusts a and presents a certificate from issuer.
func (a *testCA) transport(t *testing.T, issuer *testCA, address func(string) (string, error)) Transport {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(2), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, issuer.cert, key.Public(), issuer.key)
	if err != nil {
		t.Fatal(err)
	}
	certs := []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	return Transport{
		Listen: "127.0.0.1:0", Address: address,
		Server: &tls.Config{Certificates: certs, ClientCAs: a.pool, ClientAuth: tls.RequireAndVerifyClientCert},
		Client: &tls.Config{Certificates: certs, RootCAs: a.pool},
	}
}

// A sole voter does not wait for an election timeout, either after bootstrap or after a restart, even if its
// resolved address is not reachable yet.
func TestSoleVoterIsElectedImmediately(t *testing.T) {
	ca := newTestCA(t)
	cfg := testConfig(t, "n1", t.TempDir())
	cfg.TimeScale = 1000 // the election timeout is now about 15 minutes
	cfg.Transport = ca.transport(t, ca, func(string) (string, error) { return "127.0.0.1:1", nil })
	b := open(t, cfg)
	addr := string(b.acks.LocalAddr())
	if err := b.Bootstrap([]Member{{ID: "n1", Addr: addr}}); err != nil {
		t.Fatal(err)
	}
	waitLeadership(t, b)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Transport.Listen = addr
	waitLeadership(t, open(t, cfg))
}

// TestReplicasOverTLS runs three replicas over TCP, moves one to another address, and checks that a replica with a
// certificate from another CA is rejected.
func TestReplicasOverTLS(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	ca := newTestCA(t)
	var mu sync.Mutex
	addrByID := map[string]string{}
	address := func(id string) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		if a, ok := addrByID[id]; ok {
			return a, nil
		}
		return "", errors.New("unknown replica")
	}
	dir := t.TempDir()
	start := func(id string, issuer *testCA) *Barn {
		cfg := testConfig(t, id, filepath.Join(dir, id))
		cfg.TimeScale = 0.3
		cfg.Transport = ca.transport(t, issuer, address)
		b := open(t, cfg)
		mu.Lock()
		addrByID[id] = string(b.acks.LocalAddr())
		mu.Unlock()
		return b
	}
	b1 := start("n1", ca)
	b2, b3 := start("n2", ca), start("n3", ca)
	if err := b1.Bootstrap([]Member{{ID: "n1", Addr: addrByID["n1"]}}); err != nil {
		t.Fatal(err)
	}
	waitLeadership(t, b1)
	for id, b := range map[string]*Barn{"n2": b2, "n3": b3} {
		if err := b1.AddNonvoter(t.Context(), id, "127.0.0.1:"+id[1:]); err != nil { // the fallback address is deliberately wrong
			t.Fatal(err)
		}
		if err := b1.Promote(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		mustPropose(t, b1, cmd("put", "a="+id))
		eventually(t, id+" has it", func() bool { return get(t, b, "a", Stale) == id })
	}

	// Simulate DHCP giving n3 a new address.
	oldAddr := addrByID["n3"]
	if err := b3.Close(); err != nil {
		t.Fatal(err)
	}
	b3 = start("n3", ca)
	if addrByID["n3"] == oldAddr {
		t.Fatal("the port did not change")
	}
	mustPropose(t, b1, cmd("put", "a=moved"))
	eventually(t, "n3 is found at its new address", func() bool { return get(t, b3, "a", Stale) == "moved" })

	// A replica with a certificate from another CA cannot join.
	foreign := newTestCA(t)
	b4 := start("n4", foreign)
	if err := b1.AddNonvoter(t.Context(), "n4", addrByID["n4"]); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := b1.Promote(ctx, "n4"); err == nil {
		t.Error("a replica with a foreign certificate was promoted")
	}
	if b4.Stats().LastLog != 0 || len(b4.Members()) != 0 {
		t.Errorf("the untrusted replica received the log: %+v", b4.Stats())
	}
	conn, err := tls.Dial("tcp", addrByID["n1"], &tls.Config{RootCAs: ca.pool, ServerName: "127.0.0.1"})
	if err == nil { // with TLS 1.3, the rejection arrives with the first read
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		_, err = conn.Read(make([]byte, 1))
		conn.Close()
		if nerr, ok := errors.AsType[net.Error](err); ok && nerr.Timeout() {
			t.Error("a client without a certificate was accepted")
		}
	}
	if err == nil {
		t.Error("a client without a certificate received a response")
	}
}

// A connection between replicas is closed once its peer is no longer trusted, before the peer's data is delivered.
func TestOpenConnectionIsReverified(t *testing.T) {
	ca := newTestCA(t)
	tr := ca.transport(t, ca, nil)
	ln, err := net.Listen("tcp", tr.Listen)
	if err != nil {
		t.Fatal(err)
	}
	trusted := true
	layer := &tlsLayer{Listener: tls.NewListener(ln, tr.Server), client: tr.Client, reverify: func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 || !trusted {
			return errors.New("revoked")
		}
		return nil
	}}
	defer layer.Close()
	dialer := tls.Dialer{Config: tr.Client}
	dialed := make(chan net.Conn, 1)
	go func() {
		defer close(dialed)
		c, err := dialer.DialContext(t.Context(), "tcp", ln.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		dialed <- c
	}()
	conn, err := layer.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	wrapped, ok := conn.(*reverifyingConn)
	if !ok {
		t.Fatalf("the connection is a %T, want *reverifyingConn", conn)
	}
	if err := wrapped.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	peer := <-dialed
	if peer == nil {
		return
	}
	defer peer.Close()
	for _, trusted = range []bool{true, false} {
		wrapped.lastVerified = time.Time{} // make re-verification due
		if _, err := peer.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if n, err := conn.Read(make([]byte, 1)); (err == nil) != trusted || (n == 1) != trusted {
			t.Errorf("trusted=%v: Read = %d, %v; want data only from a trusted peer", trusted, n, err)
		}
	}
}

// A replica votes once in a term, although all candidates listen on the same address, as real control nodes do.
func TestOneVotePerTerm(t *testing.T) {
	ca := newTestCA(t)
	cfg := testConfig(t, "n1", t.TempDir())
	cfg.TimeScale, cfg.Transport = 1000, ca.transport(t, ca, nil)
	b := open(t, cfg)
	for _, candidate := range []raft.ServerID{"n2", "n3", "n2"} {
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(candidate), Addr: b.acks.EncodePeer(candidate, "[::]:7461")}
		var resp raft.RequestVoteResponse
		err := b.acks.RequestVote("n1", b.acks.LocalAddr(), &raft.RequestVoteRequest{RPCHeader: header, Term: 5}, &resp)
		if want := candidate == "n2"; err != nil || resp.Granted != want {
			t.Errorf("vote for %s = %t, %v; want %t", candidate, resp.Granted, err, want)
		}
	}
}
