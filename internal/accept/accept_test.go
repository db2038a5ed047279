package accept

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// serverConfig returns a TLS server configuration with a test certificate.
func serverConfig(t *testing.T) *tls.Config {
	t.Helper()
	s := httptest.NewUnstartedServer(nil)
	s.StartTLS()
	t.Cleanup(s.Close)
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: s.TLS.Certificates}
}

// A client that never finishes its handshakes gets half of the slots, and other addresses are still served.
func TestUnfinishedHandshakesOfOneAddress(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := TLS(inner, serverConfig(t), time.Hour, slog.New(slog.DiscardHandler))
	defer l.Close()
	dialFrom := func(ip string) net.Conn {
		t.Helper()
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
		conn, err := d.DialContext(t.Context(), "tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	for range maxHandshakes / 2 {
		dialFrom("127.0.0.1")
	}
	for range maxHandshakes {
		if _, err := dialFrom("127.0.0.1").Read(make([]byte, 1)); err == nil {
			t.Fatal("a connection over the limit was answered")
		}
	}
	otherClient := tls.Client(dialFrom("127.0.0.2"), &tls.Config{InsecureSkipVerify: true}) // the server's identity is irrelevant here
	if err := otherClient.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// A silent client is disconnected after the handshake timeout, and Accept never returns its connection.
func TestSilentClientIsDisconnected(t *testing.T) {
	config := serverConfig(t)
	synctest.Test(t, func(t *testing.T) {
		inner := NewQueue(nil)
		l := TLS(inner, config, time.Minute, slog.New(slog.DiscardHandler))
		defer l.Close()
		dial := func() (client, server net.Conn) {
			client, server = net.Pipe()
			t.Cleanup(func() { client.Close() })
			inner.Put(t.Context(), server)
			return client, server
		}
		silent, _ := dial()
		if _, err := silent.Read(make([]byte, 1)); err != io.EOF {
			t.Fatalf("Read = %v, want io.EOF", err)
		}
		client, server := dial()
		if err := tls.Client(client, &tls.Config{InsecureSkipVerify: true}).Handshake(); err != nil {
			t.Fatal(err)
		}
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if c := accepted.(*tls.Conn); c.NetConn() != server || !c.ConnectionState().HandshakeComplete {
			t.Error("the accepted connection is not the one that completed its handshake")
		}
	})
}

// A TLS 1.3 client sends its request before it learns that its certificate was refused.
func TestRefusedClientReadsTheAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		go Refuse(t.Context(), server)
		synctest.Wait()
		if _, err := client.Write(make([]byte, 1<<20)); err != nil {
			t.Errorf("the request failed before the client could read the alert: %v", err)
		}
		if _, err := client.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("a client that stays connected got %v, want io.EOF", err)
		}
	})
}
