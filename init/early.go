package pid1

import (
	"context"
	"os"
	"sync"

	"github.com/runink/runink/internal/nodecfg"
)

// withNetwork runs netd and one command until the command has succeeded. It is for phases before the state is mounted,
// because PID 1 itself reads nothing from the network. The addresses stay when netd ends.
func (m *machine) withNetwork(ctx context.Context, command string) error {
	if err := os.MkdirAll(cgroupOf(command), 0o755); err != nil {
		return err
	}
	task := &service{name: command, argv: argv(command), ready: netUp, once: true, patience: smallPatience, finished: make(chan struct{})}
	services := []*service{netdService(), task}
	var all sync.WaitGroup
	defer all.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, s := range services {
		all.Go(func() { m.supervise(ctx, s) })
	}
	all.Go(func() { m.watchStatus(ctx, services) })
	all.Go(func() { m.showPage(ctx) })
	select {
	case <-task.finished:
		return os.RemoveAll(nodecfg.StatusFile(nodecfg.StatusDir, command))
	case r := <-m.power:
		m.end(r)
		return context.Canceled
	}
}

func netdService() *service {
	return &service{name: "netd", argv: argv("netd"), patience: smallPatience}
}

func netUp(ctx context.Context) error { return waitForAddress(ctx, nodecfg.NetFile) }
