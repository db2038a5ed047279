package accept

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"testing"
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
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := TLS(inner, serverConfig(t), 3*time.Second, slog.New(slog.DiscardHandler)) // also limits the second client
	defer l.Close()
	silent, err := net.Dial("tcp", inner.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	if _, err := silent.Read(make([]byte, 1)); err != io.EOF {
		t.Fatalf("Read = %v, want io.EOF", err)
	}
	client, err := tls.Dial("tcp", inner.Addr().String(), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	if accepted.RemoteAddr().String() != client.LocalAddr().String() || !accepted.(*tls.Conn).ConnectionState().HandshakeComplete {
		t.Errorf("%v was accepted, want %v after its handshake", accepted.RemoteAddr(), client.LocalAddr())
	}
}
