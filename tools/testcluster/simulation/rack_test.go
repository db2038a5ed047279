package simulation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/runink/runink/agent/rejoin"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/cmd/runink/admin/rotate"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// rack adds a boot server and a diskless machine to a cluster. The firmware, HTTP and PID 1 are stand-ins. Machines
// boot and restart only while the test's goroutine is in pass or settle.
type rack struct {
	*workload
	server  *node
	apiKey  string
	serving atomic.Pointer[apiclient.Client] // the boot server's; nil while it is off
	pin     atomic.Pointer[string]           // in the boot server's context
	other   atomic.Pointer[netboot.Cluster]  // set while the boot server describes another cluster

	machine *workerNode
	mac     net.HardwareAddr
	reboots int    // that the machine has asked for
	onToken func() // runs once, between a boot script and the join

	steps   chan func() // for the test's goroutine
	watched map[*process]bool
}

// newRack starts a boot server whose key has the given lifetime, or the default.
func (w *workload) newRack(keyLife time.Duration) *rack {
	r := &rack{
		workload: w, server: w.newNode("boot", ""), machine: &workerNode{node: w.newNode("diskless", nodecfg.RoleWorker)},
		mac: net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}, steps: make(chan func()), watched: map[*process]bool{},
	}
	key, err := v1.NewIdentityServiceClient(w.api).CreateKey(w.t.Context(), &v1.CreateKeyRequest{Role: "netboot", TtlSeconds: int64(keyLife.Seconds())})
	w.must(err)
	r.apiKey = key.Secret
	r.pin.Store(&r.server.config.CA)
	w.t.Cleanup(func() {
		r.stopServer()
		r.machine.process.kill()
	})
	r.startServer()
	r.startMachine()
	return r
}

func (r *rack) admit(mac, name string) {
	_, err := call(r.t.Context(), v1.NewMachineServiceClient(r.api).Admit, &v1.AdmitMachineRequest{Id: mac, Node: name, Role: "worker"})
	r.must(err)
}

func (r *rack) forget(id string) {
	_, err := call(r.t.Context(), v1.NewMachineServiceClient(r.api).Forget, &v1.ForgetMachineRequest{Id: id})
	r.must(err)
}

// startServer follows `runink netboot`.
func (r *rack) startServer() {
	p, dir := r.server.newProcess(), r.server.identity()
	trust := &rotate.Follower{Options: pki.ClientOptions{Pin: *r.pin.Load(), Trusts: dir.Trusts, Now: time.Now}, Log: p.log}
	trust.Save = func(st *v1.ClusterStatusResponse) error {
		r.pin.Store(new(trust.Options.Pin))
		return dir.SaveRevoked(pki.Revoked{Generation: st.Revoked.Generation, Keys: st.Revoked.Keys})
	}
	api, err := apiclient.New(apiclient.Config{Addresses: r.server.config.Join, Store: dir, TLS: trust.TLS(), APIKey: r.apiKey, Dial: p.sockets.Dial})
	r.must(err)
	trust.Update(p.ctx, api)
	r.serving.Store(api)
	r.background.Go(func() { api.KeepLearning(p.ctx) })
	r.server.run(p, func() error {
		trust.Run(p.ctx, api)
		return api.Close()
	})
}

func (r *rack) stopServer() {
	r.serving.Store(nil)
	r.server.process.kill()
}

func (r *rack) askServer(ctx context.Context) (netboot.Cluster, error) {
	if other := r.other.Load(); other != nil {
		return *other, nil
	}
	api := r.serving.Load()
	if api == nil {
		return netboot.Cluster{}, errors.New("the boot server is off")
	}
	return rejoin.Describe(ctx, v1.NewMachineServiceClient(api))
}

func (r *rack) nextConfig(ctx context.Context) (nodecfg.Config, error) {
	api := r.serving.Load()
	if api == nil {
		return nodecfg.Config{}, errors.New("the boot server is off")
	}
	resp, err := v1.NewMachineServiceClient(api).Boot(ctx, &v1.BootMachineRequest{Mac: r.mac.String(), Firmware: "uefi"})
	if resp.GetState() != "boot" {
		return nodecfg.Config{}, errors.Join(err, errors.New(resp.GetState()))
	}
	return nodecfg.Parse(resp.CommandLine)
}

// next hands a step to the test's goroutine, and waits until p has been killed.
func (r *rack) next(p *process, step func()) error {
	select {
	case r.steps <- step:
	case <-p.ctx.Done():
	}
	<-p.ctx.Done()
	return nil
}

func (r *rack) pass(d time.Duration) {
	for end := time.After(d); ; {
		for _, n := range r.workers {
			r.watch(n)
		}
		select {
		case step := <-r.steps:
			step()
		case <-end:
			return
		}
	}
}

// startMachine runs iPXE on a machine that remembers nothing.
func (r *rack) startMachine() {
	n := r.machine
	n.dir = r.newDir(n.name)
	n.keeper = newKeeper(r.cluster, n.name)
	p := n.newProcess()
	n.run(p, func() error {
		for retry.Sleep(p.ctx, 5*time.Second) == nil {
			config, err := r.nextConfig(p.ctx)
			p.log.Info("boot request", "err", err)
			if err == nil {
				return r.next(p, func() { r.startJoin(config) })
			}
		}
		return nil
	})
}

func (r *rack) stopMachine() {
	r.machine.killProcess()
	r.machine.keeper.crash()
}

func (r *rack) resetMachine() {
	r.event("the diskless machine boots again")
	r.stopMachine()
	r.startMachine()
}

// startJoin follows PID 1 and `runink join`.
func (r *rack) startJoin(config nodecfg.Config) {
	n := r.machine
	n.killProcess()
	n.config = config
	for _, engine := range []string{n.engine(), nodecfg.NetEngine(n.engine())} {
		r.must(os.WriteFile(engine, nil, 0o755))
	}
	if strike := r.onToken; strike != nil {
		r.onToken = nil
		strike()
	}
	p := n.newProcess()
	worker := r.rejoiner(n, p)
	n.run(p, func() error {
		for retry.Sleep(p.ctx, 5*time.Second) == nil {
			_, err := apiclient.Join(p.ctx, worker.Join)
			if err == nil {
				return r.next(p, func() { r.restartAgent(n) })
			}
			p.log.Info("the join failed", "err", err)
			worker.AfterFailedJoin(p.ctx)
		}
		return nil
	})
}

func (r *rack) restartAgent(n *workerNode) {
	n.killProcess()
	n.startProcess()
	r.watch(n)
}

func (r *rack) rejoiner(n *workerNode, p *process) rejoin.Worker {
	worker := rejoin.Worker{Join: n.joinOptions(p), Slices: keeperClient{n.keeper, p.ctx}.List}
	if n != r.machine {
		return worker
	}
	worker.Boot = &rejoin.Boot{Origin: netboot.Origin{MAC: r.mac}, Diskless: true, AskServer: r.askServer, NextConfig: r.nextConfig}
	worker.Boot.Reboot = func() error {
		return r.next(p, func() {
			if r.serving.Load() == nil {
				r.violation("the machine reboots while its boot server is off")
			}
			r.reboots++
			r.resetMachine()
		})
	}
	return worker
}

// watch adds to an agent what `runink agent` runs beside it.
func (r *rack) watch(n *workerNode) {
	p, k := n.process, n.keeper
	if r.watched[p] {
		return
	}
	r.watched[p] = true
	worker := r.rejoiner(n, p)
	silence := func() time.Duration {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.Boottime() - k.deadline
	}
	r.background.Go(func() {
		err := worker.Watch(p.ctx, silence)
		if errors.Is(err, rejoin.ErrRejoined) {
			err = r.next(p, func() { r.restartAgent(n) })
		}
		if err != nil {
			r.violation("%v", err)
		}
	})
}

// settle carries out what doctor says about credentials and refused nodes, until nothing is wrong and a job has run
// on every worker. Doctor must name exactly the given commands.
func (r *rack) settle(want ...string) {
	r.t.Helper()
	all := append([]*workerNode{r.machine}, r.workers...)
	var done []string
	r.await("all workers to return", func(ctx context.Context) error {
		r.pass(4 * time.Second)
		var problems error
		for _, f := range doctor.Cluster(ctx, r.api) {
			if f.Command != "" && slices.Contains([]string{"certificates", "API keys", "refused nodes"}, f.Name) {
				done = append(done, r.carryOut(strings.Fields(f.Command)[1:]))
				return errors.New(f.Reason)
			}
			if f.Result == doctor.Lacking {
				problems = errors.Join(problems, errors.New(f.Reason))
			}
		}
		for _, n := range all {
			if !n.keeper.hasLease() {
				problems = errors.Join(problems, fmt.Errorf("%s has no lease", n))
			}
		}
		return problems
	})
	slices.Sort(done)
	if !slices.Equal(done, slices.Sorted(slices.Values(want))) {
		r.violation("doctor named the repairs %q, want %q", done, want)
	}
	for _, n := range all {
		r.label(n.name, "compute")
	}
	r.addSubmitHost() // it has no agent that would renew its certificate
	job, err := r.submitJob(r.t.Context(), continuingPartition, int32(len(all)), time.Second)
	r.must(err)
	r.awaitJobs()
	r.checkRanOnce(jobName(job))
}

// carryOut runs one of doctor's commands, and returns its name.
func (r *rack) carryOut(args []string) string {
	r.event("the operator runs %q", args)
	name := strings.Join(args[:2], " ")
	var err error
	switch name {
	case "node admit":
		r.admit(strings.ReplaceAll(args[2], "MACHINE", r.mac.String()), args[4])
	case "node forget":
		r.forget(args[2])
	case "node readmit":
		n := r.workers[slices.IndexFunc(r.workers, func(n *workerNode) bool { return n.name == args[2] })]
		key := strings.ReplaceAll(args[3], "FINGERPRINT", n.keyOnConsole())
		_, err = call(r.t.Context(), v1.NewMachineServiceClient(r.api).Readmit, &v1.ReadmitNodeRequest{Name: args[2], Key: key})
		r.pass(30 * time.Second)
	case "apikey renew":
		_, err = call(r.t.Context(), v1.NewIdentityServiceClient(r.api).RenewKey, &v1.RenewKeyRequest{Id: args[2]})
	case "operator renew":
		r.renewOperator()
	case "cluster rotate":
		name += " " + args[2]
		if args[2] == "root" {
			r.rotateRoot()
		} else {
			r.rotateAuthority(r.root)
		}
	default:
		err = fmt.Errorf("unknown repair %q", args)
	}
	r.must(err)
	return name
}

func (n *node) keyOnConsole() string {
	key, err := n.identity().Key()
	n.c.must(err)
	fingerprint, err := pki.Fingerprint(key.Public())
	n.c.must(err)
	return fingerprint
}
