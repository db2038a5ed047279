package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/apiclient"
)

// anonymousConn is the connection of a gateway, whose own clients supply the credentials. A gateway outlives the addresses
// and the CA that its context had at the start, so each call uses the current ones.
type anonymousConn struct {
	cmd *cobra.Command
	// name stays fixed, so that `runink context use` cannot send the clients' credentials to another cluster.
	name string

	mu sync.Mutex
	// clients has an entry for each set of addresses and CA. An outdated one may still have calls in progress.
	clients map[string]*apiclient.Client
}

// dialAnonymously connects to the cluster that the command selects. The caller must close the connection.
func dialAnonymously(cmd *cobra.Command) (*anonymousConn, error) {
	cc, err := loadContext(cmd)
	if err != nil {
		return nil, err
	}
	conn := &anonymousConn{cmd: cmd, name: cc.name, clients: map[string]*apiclient.Client{}}
	_, err = conn.current()
	return conn, err
}

func (a *anonymousConn) current() (*apiclient.Client, error) {
	cfg, err := clientconfig.Load()
	if err != nil {
		return nil, err
	}
	_, cluster, err := cfg.Select(a.name)
	if err != nil {
		return nil, err
	}
	key := fmt.Sprint(cluster.Addresses, cluster.Nodes, cluster.CA)
	a.mu.Lock()
	defer a.mu.Unlock()
	if client := a.clients[key]; client != nil {
		return client, nil
	}
	cc := clientContext{cluster, a.name, cfg, a.cmd}
	client, err := cc.dialAs("", nil)
	if err != nil {
		return nil, err
	}
	a.clients[key] = client
	return client, nil
}

// Invoke implements grpc.ClientConnInterface.
func (a *anonymousConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	client, err := a.current()
	if err != nil {
		return err
	}
	return client.Invoke(ctx, method, args, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (a *anonymousConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	client, err := a.current()
	if err != nil {
		return nil, err
	}
	return client.NewStream(ctx, desc, method, opts...)
}

// Close ends all calls.
func (a *anonymousConn) Close() (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, client := range a.clients {
		err = errors.Join(err, client.Close())
	}
	return err
}
