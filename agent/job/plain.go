package job

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/slurm/job/plainserver"
)

// servePlain serves sbatch on a second socket next to the JobService socket, with the same limits, until stop is
// called.
func servePlain(ctx context.Context, settings *savedSettings, socket string, ownUID uint32, jobs apiv1.JobServiceServer) (stop func(), err error) {
	l, err := listenForUsers(plain.SocketPath(socket), ownUID)
	if err != nil {
		return nil, err
	}
	settings.restore()
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		plainserver.Server{Jobs: jobs, MaxSize: userRequestSize, OnSettings: settings.save}.Serve(ctx, l)
	})
	return func() { cancel(); wg.Wait() }, nil
}

// listenForUsers creates a socket that every local user can connect to.
func listenForUsers(socket string, ownUID uint32) (*userListener, error) {
	if err := errors.Join(mkdirPublic(filepath.Dir(socket)), os.RemoveAll(socket)); err != nil {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(socket, 0o666); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return &userListener{UnixListener: l, ownUID: userAddr(ownUID), openConns: map[userAddr]int{}}, nil
}
