package nodecmd

import (
	"context"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

// The two processes of nodeNetboot communicate by gRPC over a socketpair, with MachineService's Boot and GetTrust as
// the only methods. An attacker who compromises the network-facing process can therefore send no other request.

// socketpair creates the connection. The second end is for the child process.
func socketpair() (parent net.Conn, child *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	file := os.NewFile(uintptr(fds[0]), "netboot")
	defer file.Close() // FileConn duplicates the descriptor
	parent, err = net.FileConn(file)
	return parent, os.NewFile(uintptr(fds[1]), "netboot"), err
}

// bootTimeout limits a boot request to the cluster. It is shorter than netboot's own timeout, so that the machine's
// screen can show why there was no response.
const bootTimeout = 15 * time.Second

// serveBootProxy serves boot requests on conn by forwarding them to api, until stop is called.
func serveBootProxy(conn net.Conn, api v1.MachineServiceClient) (stop func()) {
	s := grpc.NewServer()
	v1.RegisterMachineServiceServer(s, bootProxy{api: api})
	l := make(singleConnListener, 1)
	l <- conn
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) }) // Serve returns when Stop is called
	return func() {
		conn.Close() // Stop would wait for a client that has not sent anything yet
		s.Stop()
		serving.Wait()
	}
}

type bootProxy struct {
	v1.UnimplementedMachineServiceServer
	api v1.MachineServiceClient
}

func (b bootProxy) Boot(ctx context.Context, r *v1.BootMachineRequest) (*v1.BootMachineResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	resp, err := b.api.Boot(ctx, r)
	return resp, apiclient.Status(err, nil)
}

func (b bootProxy) GetTrust(ctx context.Context, r *v1.GetTrustRequest) (*v1.GetTrustResponse, error) {
	resp, err := b.api.GetTrust(ctx, r)
	return resp, apiclient.Status(err, nil)
}

// singleConnListener is a listener that accepts a single connection.
type singleConnListener chan net.Conn

func (l singleConnListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l singleConnListener) Close() error {
	close(l)
	return nil
}

func (l singleConnListener) Addr() net.Addr { return &net.UnixAddr{} }

// dialBootProxy returns a client for the other end of the socketpair. It calls onClose when the connection is lost.
func dialBootProxy(conn net.Conn, onClose func()) (*grpc.ClientConn, error) {
	c, err := grpc.NewClient("passthrough:///netboot", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithIdleTimeout(0), // the connection cannot be reopened
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return notifyingConn{conn, onClose}, nil }))
	if err == nil {
		c.Connect() // connect now instead of on the first request
	}
	return c, err
}

type notifyingConn struct {
	net.Conn
	onClose func()
}

func (l notifyingConn) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if err != nil {
		l.onClose()
	}
	return n, err
}
