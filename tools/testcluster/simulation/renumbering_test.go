package simulation

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// One, two or all control nodes restart with new addresses, or with each other's. The operator changes runink.join only
// if all of them move, and then names just one.
func TestControlNodesAreRenumbered(t *testing.T) {
	forSeeds(t, 4, func(c *cluster) {
		c.start(3, 1)
		w := c.newWorkload()
		defer c.oracle.disrupt()()
		job, err := w.submitJob(c.t.Context(), continuingPartition, 1, 20*time.Second)
		c.must(err)
		time.Sleep(5 * time.Second)

		c.renumber(shuffled(c.random, c.controls)[:1+c.seed%3], c.seed%2 == 1)
		c.awaitHealthy()
		w.checkJobs()
		c.checkRanOnce(jobName(job))

		// The addresses are in Barn by now, so any two nodes find each other.
		c.pointAllNodesAt(c.apiAddresses()[0])
		for _, n := range slices.Backward(c.controls) {
			c.switchOff(n).run()
		}
		c.switchOff(c.controls[0])
		_, err = w.submitRun(c.t.Context(), w.bundles[0], 1)
		c.must(err)
		w.checkRuns()
	})
}

// A node that restarts knows only the recorded addresses, and needs the leader's to forward the command that frees space.
func TestNewAddressesAreRecordedOnFullDisks(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(3, 1)
		for _, n := range c.controls {
			n.ballast.Store(diskReserve / 2)
			c.fill(n)
		}
		c.renumber(c.controls, false)
		for _, n := range c.controls {
			c.await("the new address of "+n.name, func(ctx context.Context) error {
				got, err := v1.NewNodeServiceClient(c.api).Get(ctx, &v1.GetNodeRequest{Name: n.name})
				if err == nil && !slices.Contains(got.Addresses, n.address.String()) {
					return fmt.Errorf("the record has %v", got.Addresses)
				}
				return err
			})
		}
	})
}

func (c *cluster) renumber(moved []*controlNode, reuse bool) {
	addresses := []netip.Addr{c.newAddress()}
	var restart repairs
	for _, n := range moved {
		restart = append(restart, c.switchOff(n)...)
		<-n.process.exited
		if reuse {
			addresses = append(addresses, n.address)
		} else {
			addresses = append(addresses, c.newAddress())
		}
	}
	for i, n := range moved {
		c.event("%s moves from %v to %v", n, n.address, addresses[i])
		n.address = addresses[i]
	}
	if len(moved) == len(c.controls) {
		c.pointAllNodesAt(pick(c.random, c.apiAddresses()))
	}
	restart.run()
}

func (c *cluster) pointAllNodesAt(address string) {
	for _, w := range c.workers {
		w.killProcess()
		defer w.startProcess()
	}
	for _, n := range c.nodes() {
		n.config.Join = []string{address}
	}
	c.api = c.dialAsOperator()
	c.dialAsSubmitHost()
}
