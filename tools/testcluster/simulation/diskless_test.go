package simulation

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/trust/pki"
)

// Consecutive seeds begin with different faults. Each fault ends in settle, with the repairs that it may need.
func TestWorkersReturn(t *testing.T) {
	faults := []func(*rack){
		(*rack).interruptBoot, (*rack).loseAllControlNodes, (*rack).loseJoinInRecovery, (*rack).missRootRotation,
		(*rack).surviveOutage, (*rack).removeMachine, (*rack).restoreAfterReboot, (*rack).missRenumbering,
	}
	forSeeds(t, uint64(len(faults)), func(c *cluster) {
		c.start(1, 1)
		defer c.oracle.disrupt()()
		r := c.newWorkload().newRack(0)
		r.admit(r.mac.String(), r.machine.name)
		r.settle()
		faults[c.seed%uint64(len(faults))](r)
		if c.seed > uint64(len(faults)) {
			pick(c.random, faults)(r)
		}
	})
}

func (r *rack) switchControlsOff() (restart repairs) {
	for _, n := range r.controls {
		restart = append(restart, r.switchOff(n)...)
	}
	return restart
}

// interruptBoot stops the servers for longer than a token lasts, after the boot script or at any other moment.
func (r *rack) interruptBoot() {
	defer r.forbidReboots()()
	var restart []func()
	strike := func() {
		r.stopServer()
		restart = []func(){r.startServer, r.switchControlsOff().run}
	}
	r.resetMachine()
	if r.seed%2 == 1 {
		r.onToken = strike
		r.pass(time.Minute)
	} else {
		r.pass(upTo(r.random, 30*time.Second))
		strike()
	}
	r.pass(identity.MaxTokenLife)
	for _, start := range shuffled(r.random, restart) {
		start()
		r.pass(upTo(r.random, time.Minute))
	}
	r.settle()
}

// surviveOutage checks that no temporary fault reboots the machine or restarts its job.
func (r *rack) surviveOutage() {
	defer r.forbidReboots()()
	job, err := r.submitJob(r.t.Context(), continuingPartition, 1, upTo(r.random, 4*time.Minute), r.machine.name)
	r.must(err)
	r.pass(5 * time.Second)
	outage := r.switchControlsOff()
	r.other.Store(&netboot.Cluster{Roots: []string{"sha256:other"}, Addresses: []string{r.newAddress().String() + ":7460"}})
	r.pass(6 * time.Minute)
	r.other.Store(nil)
	outage.run()
	r.settle()
	r.checkRanOnce(jobName(job))

	cut := r.cutOneWay([]*node{r.machine.node}, r.nodes())
	r.rotateAuthority(r.root)
	r.pass(3 * time.Minute)
	cut.run()
	r.settle()
}

func (r *rack) forbidReboots() (check func()) {
	reboots := r.reboots
	return func() {
		if r.reboots != reboots {
			r.violation("the machine has rebooted without need")
		}
	}
}

// missRenumbering tells only the boot server about the new addresses, while a job ends on the machine.
func (r *rack) missRenumbering() {
	defer r.forbidReboots()()
	partition := &v1.Partition{Name: "default-timeout", Selector: "compute", MemoryPerCpu: 64 << 20, MilliCpu: 1000, OutagePolicy: continuingPartition}
	_, err := v1.NewSiteServiceClient(r.api).Put(r.t.Context(), &v1.PutSiteRequest{Site: &v1.Site{Partitions: []*v1.Partition{partition}}})
	r.must(err)
	job, err := r.submitJob(r.t.Context(), partition.Name, 1, 10*time.Second+upTo(r.random, time.Minute), r.machine.name)
	r.must(err)
	r.pass(5 * time.Second)
	r.stopServer()
	r.renumber(r.controls, false)
	r.server.config.Join = r.apiAddresses()
	r.startServer()
	r.pass(2 * time.Minute)
	r.settle()
	r.checkRanOnce(jobName(job))
}

func (r *rack) removeMachine() {
	nodes := v1.NewNodeServiceClient(r.api)
	_, err := nodes.Remove(r.t.Context(), &v1.RemoveNodeRequest{Name: r.machine.name})
	r.must(err)
	r.pass(3 * time.Minute)
	if _, err := nodes.Get(r.t.Context(), &v1.GetNodeRequest{Name: r.machine.name}); !errors.Is(err, errs.NotFound) {
		r.violation("the removed node is back: %v", err)
	}
	r.admit(r.mac.String(), r.machine.name)
	r.settle()
}

func (r *rack) missRootRotation() {
	cut := r.cutOneWay([]*node{r.machine.node}, r.nodes())
	r.rotateRoot()
	for _, n := range r.controls {
		restart := r.switchOff(n)
		n.config.CA = pki.CertFingerprint(r.root.Cert())
		restart.run()
	}
	r.pass(30 * time.Second)
	r.rotateAuthority(r.root)
	cut.run()
	r.settle()
}

func (c *cluster) takeBackup() (path string) {
	path = filepath.Join(c.newDir("backup"), "state.barn")
	c.await("a backup", func(ctx context.Context) error {
		_, err := backup.Take(ctx, c.api, path, backup.TakeOptions{})
		return err
	})
	return path
}

func (r *rack) restoreAfterReboot() {
	path := r.takeBackup()
	r.resetMachine()
	r.pass(upTo(r.random, time.Minute))
	_, err := backup.Restore(r.t.Context(), r.api, path, "")
	r.must(err)
	r.settle()
}

// changeKeys reboots the diskless machine, and installs a new worker or an old one again.
func (r *rack) changeKeys() {
	r.resetMachine()
	if r.random.IntN(2) == 0 {
		r.addWorker()
	} else {
		n := r.workers[0]
		restart := r.switchOff(n)
		r.must(os.RemoveAll(string(n.identity())))
		n.config.CA = pki.CertFingerprint(r.root.Cert())
		n.config.Join = r.apiAddresses()
		r.network.SetPower(n.address, true)
		n.join()
		restart.run()
	}
	r.await("the machine's join", func(context.Context) error {
		r.pass(time.Second)
		if !r.machine.keeper.hasLease() {
			return errors.New("it has no lease")
		}
		return nil
	})
}

// loseAllControlNodes follows docs/operate/backup.md, with a backup that may be older than the machine's admission.
func (r *rack) loseAllControlNodes() {
	ctx, want := r.t.Context(), []string{"node readmit"}
	secrets, err := call(ctx, v1.NewClusterServiceClient(r.api).RotateSecrets, &v1.RotateSecretsRequest{})
	r.must(err)
	const replacedMAC = "52:54:00:00:00:02"
	r.forget(r.mac.String())
	inBackup := pick(r.random, []string{r.mac.String(), replacedMAC, ""})
	if inBackup != r.mac.String() {
		want = append(want, "node admit")
	}
	if inBackup == replacedMAC {
		want = append(want, "node forget")
	}
	if inBackup != "" {
		r.admit(inBackup, r.machine.name)
	}
	path := r.takeBackup()
	if inBackup != "" {
		r.forget(inBackup)
	}
	r.admit(r.mac.String(), r.machine.name)
	r.changeKeys()
	r.switchControlsOff()
	r.bootstrapFrom(path, secrets.RecoveryKey)
	reboots := r.reboots
	r.pass(upTo(r.random, 3*time.Minute))
	if r.reboots != reboots {
		r.violation("the machine has rebooted before the backup was loaded")
	}
	_, err = backup.Recover(ctx, r.api, path, apiclient.NewRequestID(), backup.Exclusions{})
	r.must(err)
	r.settle(want...)
}

// bootstrapFrom starts a new control node at the address of a lost one.
func (c *cluster) bootstrapFrom(path, recoveryKey string) {
	file, err := backup.Open(path, backup.RecoveryKeys(recoveryKey))
	c.must(err)
	lost := c.controls[0]
	<-lost.process.exited
	c.oracle.forgetTerms()
	c.controls = nil
	n := c.newControl()
	n.address = lost.address
	c.must(os.CopyFS(filepath.Join(n.dir, "blobs"), os.DirFS(filepath.Join(lost.dir, "blobs")))) // in place of --with-artifacts
	n.config.Operator = pki.CertFingerprint(c.operator.Leaf)
	key, err := n.identity().Key()
	c.must(err)
	fingerprint, err := pki.Fingerprint(key.Public())
	c.must(err)
	n.powerOn()
	api := c.dial(pki.ClientOptions{KeyPin: fingerprint, Certificate: c.operatorCertificate})
	_, err = apiclient.Bootstrap(c.t.Context(), api, apiclient.BootstrapOptions{
		Root: c.root, Operator: c.operator.Leaf, Cluster: clusterName, Node: n.name, Fingerprint: fingerprint, RequestID: apiclient.NewRequestID(),
		Record: identity.ClusterRecord(file.State), RecoveryKey: recoveryKey,
	})
	c.must(errors.Join(err, api.Close()))
	c.api = c.dialAsOperator()
}

// loseJoinInRecovery recovers from a survivor that has missed the joins. The machine then boots while the nodes that
// were given up have a leader, and come first in the boot server's list.
func (r *rack) loseJoinInRecovery() {
	for len(r.controls) < 3 {
		r.addControl()
	}
	r.awaitHealthy()
	r.awaitBlobCopies()
	survivor, lost := r.controls[2], r.controls[:2]
	restart := r.switchOff(survivor)
	r.changeKeys()
	comeback := r.switchControlsOff()
	restart.run()
	r.pass(10 * time.Second)
	r.controls = []*controlNode{survivor}
	_, err := call(r.t.Context(), v1.NewClusterServiceClient(r.api).Recover, &v1.RecoverRequest{Node: survivor.name})
	r.must(err)
	r.settle("node readmit")

	outage := r.switchOff(survivor)
	comeback.run()
	r.resetMachine()
	r.pass(time.Minute)
	if !slices.ContainsFunc(lost, r.isLeader) || r.machine.keeper.hasLease() {
		r.violation("%s leads, and the machine has a lease: %t", r.oracle.leader(), r.machine.keeper.hasLease())
	}
	for _, n := range lost {
		r.switchOff(n)
	}
	outage.run()
	r.settle()
}
