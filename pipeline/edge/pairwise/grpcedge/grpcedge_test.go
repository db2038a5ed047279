package grpcedge

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"testing"
	"time"

	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/pipeline/edge/pairwise"
	"github.com/runink/runink/pipeline/edge/slicetls"
	"github.com/runink/runink/sdk/frame"
)

func sliceTLS(t *testing.T, ca *pki.Authority, slice string) pairwise.Endpoint {
	t.Helper()
	return issuedAt(t, ca, slice, time.Now())
}

// issuedAt returns credentials for a slice, issued at the given time on the leader's clock.
func issuedAt(t *testing.T, ca *pki.Authority, slice string, leader time.Time) pairwise.Endpoint {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.IssueSlice(pki.SliceID{Run: "r", Slice: slice, Epoch: 1}, key.Public(), leader, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pairwise.Endpoint{
		Cert: pki.EncodeCerts(cert),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
		CA:   pki.EncodeCerts(ca.Cert()),
	}
}

// A consumer that closes as soon as it sees the End frame must still deliver the acknowledgement. Otherwise the
// producer would report a failure and the region would be rerun.
func TestConsumerCloseFlushesAck(t *testing.T) {
	ca, err := pki.NewSliceAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	producer, consumer := sliceTLS(t, ca, "up"), sliceTLS(t, ca, "down")
	hello := pairwise.Hello{Run: "r", Edge: 0, Epoch: 1, Slice: "up"}
	end := frame.Append(nil, frame.Header{Kind: frame.End, Run: frame.RunHash("r"), Epoch: 1})
	if err := frame.Seal(end, 0); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		addr, err := freeport.Loopback()
		if err != nil {
			t.Fatal(err)
		}
		l, err := Network{}.Listen(t.Context(), addr, consumer, []pairwise.Peer{{Hello: hello, URI: slicechan.SliceURI("r", "up", 1)}})
		if err != nil {
			t.Fatal(err)
		}
		closed := make(chan error, 1)
		go func() {
			_, err := l.Receiver(0).Recv(t.Context())
			if cerr := l.Close(); err == nil {
				err = cerr
			}
			closed <- err
		}()
		connect, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		s, err := Network{}.Dial(t.Context(), connect, addr, producer, hello, slicechan.SliceURI("r", "down", 1))
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Send(t.Context(), end); err != nil {
			t.Fatal(err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatalf("producer Close = %v, want nil because every frame was delivered", err)
		}
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
	}
}

// A node's clock may differ by days from the leader's clock, which determines the validity dates of both
// certificates.
func TestClockSkew(t *testing.T) {
	ca, err := pki.NewSliceAuthority("test", time.Now().Add(-72*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	leader := time.Now().Add(-48 * time.Hour)
	for _, tt := range []struct {
		name string
		peer time.Time
		ok   bool
	}{
		{"issued together", leader, true},
		{"issued later", leader.Add(30 * time.Hour), true},
		{"expired before this one was issued", leader.Add(-2 * time.Hour), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			server := func(id pairwise.Endpoint) *tls.Config {
				identity, err := slicetls.Load(id.Cert, id.Key, id.CA)
				if err != nil {
					t.Fatal(err)
				}
				return identity.Server()
			}
			own, peer := server(issuedAt(t, ca, "up", leader)), server(issuedAt(t, ca, "down", tt.peer))
			if err := own.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{peer.Certificates[0].Leaf}}); (err == nil) != tt.ok {
				t.Errorf("verify = %v, want success = %t", err, tt.ok)
			}
		})
	}
}
