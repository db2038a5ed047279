package controlplane

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/retry"
)

// ReplicaCommand is the subcommand that runs one Barn replica, so that each replica has its own process, as with
// etcd.
const ReplicaCommand = "barn-replica"

// replicaConfig is passed to ReplicaCommand as JSON, in its only argument.
type replicaConfig struct {
	ID      string
	Dir     string
	Listen  string // address of the etcd-compatible API
	Raft    string
	Members map[string]string // Raft addresses; set only on the replica that bootstraps the group
	Cert    []byte            // DER; serves as the CA certificate and as every replica's certificate
	Key     []byte
	Plain   bool // no checksums and no comparisons
}

const putKind = "bench.put"

// ServeReplica serves until stdin is closed. That happens when the parent process exits for any reason.
func ServeReplica(ctx context.Context, arg string, stdin io.Reader) error {
	var c replicaConfig
	if err := json.Unmarshal([]byte(arg), &c); err != nil {
		return err
	}
	defer heap.Floor(heap.Server)() // the same setting as `runink server`
	reg := &barn.Registry{}
	reg.Handle(putKind, 1, func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
		n := int(binary.BigEndian.Uint32(payload))
		tx.Put(string(payload[4:4+n]), payload[4+n:])
		return nil, nil
	}, barn.Unaudited())
	server, client, err := c.tlsConfigs()
	if err != nil {
		return err
	}
	b, err := barn.Open(ctx, barn.Config{
		ID: c.ID, Dir: c.Dir, Registry: reg, Transport: barn.Transport{Listen: c.Raft, Server: server, Client: client},
		Disk:   barn.Disk{PlainLog: c.Plain},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	if len(c.Members) > 0 {
		var members []barn.Member
		for id, addr := range c.Members {
			members = append(members, barn.Member{ID: id, Addr: addr})
		}
		if err := b.Bootstrap(members); err != nil {
			return errors.Join(err, b.Close())
		}
	}
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return errors.Join(err, b.Close())
	}
	s := newKVServer(b)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	ctx, cancel := context.WithCancel(ctx)
	var comparisons errgroup.Group
	if !c.Plain {
		comparisons.Go(func() error { return keepComparing(ctx, b) })
	}
	_, err = io.Copy(io.Discard, stdin)
	cancel()
	s.Stop()
	return errors.Join(err, comparisons.Wait(), <-served, b.Close())
}

// keepComparing raises the state version, and then asks for comparisons more often than the health checks do, so that
// each round of the measurement has some.
func keepComparing(ctx context.Context, b *barn.Barn) error {
	raise := sync.OnceValue(func() error { return b.RaiseStateVersion(ctx, barn.StateVersion) })
	for retry.Sleep(ctx, time.Second) == nil {
		if !b.IsLeader() {
			continue
		}
		if err := raise(); err != nil && ctx.Err() == nil {
			return err
		}
		if c := b.Compare(ctx); len(c.Differing) > 0 {
			return fmt.Errorf("these replicas differ: %v", c.Differing)
		}
	}
	return nil
}

// newKVServer returns a server that implements etcd's Put, Range and Status on top of a Barn.
func newKVServer(b *barn.Barn) *grpc.Server {
	put := func(ctx context.Context, req []byte) ([]byte, error) {
		_, f, err := kvFields(req)
		if err != nil {
			return nil, err
		}
		payload := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(f[1])+len(f[2])), uint32(len(f[1])))
		payload = append(append(payload, f[1]...), f[2]...)
		_, err = b.Propose(ctx, barn.Command{Kind: putKind, Version: 1, Payload: payload, Principal: "bench", Time: time.Now()})
		return nil, err
	}
	get := func(ctx context.Context, req []byte) ([]byte, error) {
		_, f, err := kvFields(req)
		if err != nil {
			return nil, err
		}
		view, err := b.View(ctx, barn.Linearizable)
		if err != nil {
			return nil, err
		}
		v, ok := view.Get(string(f[1]))
		return rangeResponse(v.Data, ok), nil
	}
	state := func(context.Context, []byte) ([]byte, error) {
		if _, ok := b.Leadership(); ok {
			return statusResponse(1, 1), nil
		}
		return statusResponse(1, 0), nil
	}
	s := grpc.NewServer(grpc.ForceServerCodecV2(rawCodec{}), grpc.NumStreamWorkers(apiserver.StreamWorkers))
	method := func(name string, f func(context.Context, []byte) ([]byte, error)) grpc.MethodDesc {
		return grpc.MethodDesc{MethodName: name, Handler: func(_ any, ctx context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			var req []byte
			if err := dec(&req); err != nil {
				return nil, err
			}
			out, err := f(ctx, req)
			if err != nil {
				return nil, err
			}
			return append([]byte{}, out...), nil
		}}
	}
	s.RegisterService(&grpc.ServiceDesc{ServiceName: kvService, HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{method("Put", put), method("Range", get)}}, b)
	s.RegisterService(&grpc.ServiceDesc{ServiceName: statusService, HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{method("Status", state)}}, b)
	return s
}

// newCertificate creates the self-signed certificate that all replicas in a measurement share.
func newCertificate() (cert, key []byte, err error) {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	t := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	if cert, err = x509.CreateCertificate(rand.Reader, t, t, &k.PublicKey, k); err != nil {
		return nil, nil, err
	}
	key, err = x509.MarshalPKCS8PrivateKey(k)
	return cert, key, err
}

// tlsConfigs returns the server and client configurations for mutual TLS between replicas.
func (c *replicaConfig) tlsConfigs() (server, client *tls.Config, err error) {
	cert, err := x509.ParseCertificate(c.Cert)
	if err != nil {
		return nil, nil, fmt.Errorf("certificate: %w", err)
	}
	key, err := x509.ParsePKCS8PrivateKey(c.Key)
	if err != nil {
		return nil, nil, fmt.Errorf("key: %w", err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	pair := []tls.Certificate{{Certificate: [][]byte{c.Cert}, PrivateKey: key}}
	return &tls.Config{Certificates: pair, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: pool, MinVersion: tls.VersionTLS13},
		&tls.Config{Certificates: pair, RootCAs: pool, MinVersion: tls.VersionTLS13}, nil
}
