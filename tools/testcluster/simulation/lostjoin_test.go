package simulation

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/runink/runink/agent/rejoin"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// lostJoin is a worker without an agent, whose last join is missing from a backup.
type lostJoin struct {
	*node
	inBackup, excluded bool
}

// Workers are removed at each stage of their return. Only those that were not removed come back.
func TestRemovalOfLostJoins(t *testing.T) {
	forSeeds(t, 2, func(c *cluster) {
		c.start(1, 0)
		defer c.oracle.disrupt()()
		ctx := c.t.Context()
		secrets, err := call(ctx, v1.NewClusterServiceClient(c.api).RotateSecrets, &v1.RotateSecretsRequest{})
		c.must(err)
		var workers []lostJoin
		var without backup.Exclusions
		for _, name := range "abcdefghijklmnop" {
			w := lostJoin{node: c.newNode(string(name), "worker")}
			switch c.random.IntN(5) {
			case 0: // an earlier removal must not count
				w.join()
				w.remove()
			case 1:
				w.join()
				w.excluded = true
				without.Nodes = append(without.Nodes, w.name)
			case 2, 3:
				w.join()
				w.inBackup = true
			}
			workers = append(workers, w)
		}
		path := c.takeBackup()
		for _, w := range workers {
			c.must(os.RemoveAll(string(w.identity())))
			w.join()
		}
		c.switchOff(c.controls[0])
		time.Sleep(5 * time.Second)
		c.bootstrapFrom(path, secrets.RecoveryKey)
		_, err = backup.Recover(ctx, c.api, path, apiclient.NewRequestID(), without)
		c.must(err)
		for _, w := range workers {
			w.tryToReturn(c.random.IntN(4))
		}
		if command := c.findingOf("refused nodes").Command; command != "" {
			c.violation("doctor still names %s", command)
		}
	})
}

func (w lostJoin) remove() {
	_, err := call(w.c.t.Context(), v1.NewNodeServiceClient(w.c.api).Remove, &v1.RemoveNodeRequest{Name: w.name})
	w.c.must(err)
}

func (w lostJoin) tryToReturn(stageOfRemoval int) {
	c, p, removed := w.c, w.newProcess(), w.excluded
	defer p.kill()
	o := w.joinOptions(p)
	reach := func(stage int) {
		if stage == stageOfRemoval && !removed {
			w.remove()
			removed = true
		}
	}
	if w.inBackup {
		reach(0)
	}
	_, err := o.CheckNode(p.ctx, "", "")
	c.must(err)
	reach(1)
	chain, err := w.identity().Chain()
	c.must(err)
	anonymous := c.dial(pki.ClientOptions{Root: c.root.Cert()})
	defer anonymous.Close()
	unsigned := &v1.CheckNodeRequest{Chain: pki.DER(chain), Machine: "52:54:00:00:00:09"}
	if _, err := v1.NewMachineServiceClient(anonymous).CheckNode(p.ctx, unsigned); !errors.Is(err, errs.Denied) {
		c.violation("a request without a signature: %v", err)
	}
	_, err = v1.NewMachineServiceClient(c.api).Readmit(p.ctx, &v1.ReadmitNodeRequest{Name: w.name, Key: pki.CertFingerprint(chain[0])})
	if removed != (err != nil) {
		c.violation("%s was removed: %t; readmitting it: %v", w.name, removed, err)
	}
	state, err := o.CheckNode(p.ctx, "", "")
	c.must(err)
	reach(2)
	joinErr := o.Rejoin(p.ctx, state.Ticket)
	revoked, err := rejoin.Worker{Join: o}.IsRevoked(p.ctx)
	c.must(err)
	if removed != revoked || removed != (joinErr != nil) {
		c.violation("%s was removed: %t; it is told so: %t; its join: %v", w.name, removed, revoked, joinErr)
	}
}

func (c *cluster) findingOf(check string) doctor.Finding {
	for _, f := range doctor.Cluster(c.t.Context(), c.api) {
		if f.Name == check {
			return f
		}
	}
	return doctor.Finding{}
}
