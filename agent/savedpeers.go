package agent

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/runink/runink/agent/statedisk"
	apiv1 "github.com/runink/runink/api/runink/v1"
)

// peersFile has the peers of the last desired state. An agent that restarts during an outage needs them to connect its
// jobs to submit hosts, and to tell cluster addresses from external ones.
const peersFile = "peers"

// applyPeers passes the peers of a desired state to the tunnels and the jobs.
func (a *Agent) applyPeers(d *apiv1.DesiredState) error {
	if err := a.cfg.Network.SetPeers(a.peers.update(d)); err != nil || !a.cfg.Jobs.Enabled() {
		return err
	}
	self := &apiv1.Peer{Node: a.cfg.Node, Addresses: a.cfg.Addresses(), Prefix: a.cfg.Prefix.String(), SubmitHost: d.SubmitHost}
	a.jobs.SetNodes(append(slices.Clip(d.Peers), self))
	if len(d.Slices) == 0 && !d.SubmitHost {
		return nil
	}
	if err := a.savePeers(d); err != nil {
		a.cfg.Log.Warn("cannot save the list of peers", "err", err)
	}
	return nil
}

// savePeers does not sync the file, which a reboot discards anyway.
func (a *Agent) savePeers(d *apiv1.DesiredState) error {
	data, err := proto.Marshal(&apiv1.DesiredState{Peers: d.Peers, PartialPeers: d.PartialPeers, NodeNetworks: d.NodeNetworks, SubmitHost: d.SubmitHost})
	if err != nil || bytes.Equal(data, a.savedPeers) {
		return err
	}
	file := filepath.Join(a.cfg.Dir, peersFile)
	if err := os.WriteFile(file+".new", data, 0o600); err != nil {
		return err
	}
	a.savedPeers = data
	return os.Rename(file+".new", file)
}

// restorePeers applies the peers that the previous agent saved, if any.
func (a *Agent) restorePeers() error {
	data, err := os.ReadFile(filepath.Join(a.cfg.Dir, peersFile))
	if err != nil {
		return statedisk.IgnoreNotExist(err)
	}
	d := &apiv1.DesiredState{}
	if err := proto.Unmarshal(data, d); err != nil {
		return err
	}
	return a.applyPeers(d)
}
