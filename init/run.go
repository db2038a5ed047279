package pid1

import (
	"context"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/node/nodecfg"
)

// How long each component is given between SIGTERM and SIGKILL, before time scaling. The agent gets the most time,
// because it must report the final slice exits. The sum is less than shutdownTimeout.
const (
	agentStopTimeout   = 15 * time.Second
	serverStopTimeout  = 8 * time.Second
	defaultStopTimeout = 3 * time.Second
)

// A runningService can be stopped individually, because the shutdown order matters.
type runningService struct {
	*service
	cancel context.CancelFunc
	done   chan struct{}
}

// run starts the node's processes, waits for a shutdown request, and stops the processes in order. It returns the
// request after they have exited. The caller must then call finishShutdown.
func (m *machine) run(ctx context.Context) shutdownRequest {
	services := m.services()
	live := map[string]*runningService{}
	for _, s := range services {
		sctx, cancel := context.WithCancel(ctx)
		r := &runningService{service: s, cancel: cancel, done: make(chan struct{})}
		live[s.name] = r
		m.spawn(s.name, func() {
			defer close(r.done)
			m.supervise(sctx, s)
		})
	}
	helpers, stopHelpers := context.WithCancel(ctx)
	defer stopHelpers()
	m.spawn("status", func() { m.watchStatus(helpers, services) })
	m.spawn("page", func() { m.showStatusPage(helpers) })
	m.spawn("clock", func() { m.saveTimeLoop(helpers) })
	m.spawn("disk key", func() { m.escrowKeyLoop(helpers) })
	m.spawn("announcements", func() { m.serveAnnouncements(helpers) })
	m.spawn("watchdog", func() { m.feedWatchdog(helpers) })
	if m.cfg.Role.Worker() {
		m.spawn("fencing", func() { m.enforceDeadlines(helpers) })
	}
	m.spawn("upgrade", func() { m.runImageTrial(helpers, nodecfg.UpgradeFile, nodecfg.StatusDir) })
	m.log.Info("booted", "node", m.cfg.Node, "role", m.cfg.Role, "state", m.state)

	req := <-m.shutdownRequests
	m.stopAll(req, live)
	return req
}

// services returns the services for this node's role. The first control node has no token, so it starts `runink
// server` directly and waits there for the operator to bootstrap the cluster. Every other node joins the cluster
// first.
func (m *machine) services() []*service {
	list := []*service{netdService()}
	waitForIdentity := func(ctx context.Context) error { return waitForFile(ctx, nodecfg.CertFile) }
	if m.cfg.Role.Worker() {
		list = append(list, &service{name: "keeper", argv: argv("keeper"), stopTimeout: defaultStopTimeout, onExit: m.handleKeeperExit})
	}
	beforeServer := func(context.Context) error { return nil }
	if !m.cfg.AwaitsBootstrap() {
		join := &service{name: "join", argv: argv("join"), beforeStart: waitForNetwork, oneShot: true, stopTimeout: defaultStopTimeout, succeeded: make(chan struct{})}
		list = append(list, join)
		waitForJoin := func(ctx context.Context) error {
			select {
			case <-join.succeeded:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		beforeServer, waitForIdentity = waitForJoin, waitForJoin
	}
	if m.cfg.Role.Control() {
		list = append(list, &service{name: "server", argv: argv("server"), beforeStart: beforeServer, stopTimeout: serverStopTimeout})
	}
	if m.cfg.Netboot.IsValid() {
		onExit := func(ctx context.Context, c *child) {
			// The netboot service has a child process that talks to untrusted clients and normally exits with its
			// parent. Kill it anyway, because a compromised child could stay alive and keep the ports open.
			if err := killGroup(ctx, cgroupOf(netbootComponent), m.scaled(killDeadline)); err != nil {
				m.log.Error("netboot processes survived the kill", "err", err)
			}
			m.reportNetbootExit(nodecfg.StatusDir, describeExit(c.status))
		}
		list = append(list, &service{name: netbootComponent, argv: argv("netboot-node"), beforeStart: m.mountNetbootMedium, onExit: onExit, stopTimeout: defaultStopTimeout})
	}
	if m.cfg.Role.Worker() {
		list = append(list, &service{name: "agent", argv: argv("agent"), beforeStart: waitForIdentity, stopTimeout: agentStopTimeout})
	}
	return list
}

func argv(command string) []string { return []string{"runink", command} }

func cgroupOf(name string) string { return filepath.Join(nodecfg.CgroupSystem, name) }
