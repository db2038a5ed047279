package pki

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

const controlNodesFile = "control-nodes.json"

// ControlNodes is what a node or a client has learned about the control nodes' API addresses (host:port).
type ControlNodes struct {
	Current []string `json:"current"`
	Former  []string `json:"former,omitempty"`
}

// Update returns the knowledge after the leader has listed the current control nodes.
func (c ControlNodes) Update(current []string) ControlNodes {
	former := slices.DeleteFunc(slices.Concat(c.Former, c.Current), func(a string) bool { return slices.Contains(current, a) })
	return ControlNodes{Current: current, Former: former}
}

// Addresses returns the configured and the current addresses, in the order in which to try them. Configured addresses
// come first, because they may be the only reachable ones, such as that of a load balancer. Those of former control
// nodes come last. They are not dropped, because the cluster may be restored on those machines.
func (c ControlNodes) Addresses(configured []string) (all []string) {
	preferred := slicesx.Without(configured, func(a string) bool { return slices.Contains(c.Former, a) })
	for _, a := range slices.Concat(preferred, c.Current, configured) {
		all = slicesx.AppendNew(all, a)
	}
	return all
}

// ControlNodes returns the control nodes that were saved last, or else those at the node's admission, or none. The
// result is usable even with an error.
func (d NodeDir) ControlNodes() (ControlNodes, error) {
	const op = "read the list of control nodes"
	data, err := readFile(op, d.Path(controlNodesFile))
	if err == nil {
		var saved ControlNodes
		if err = json.Unmarshal(data, &saved); err == nil {
			return saved, nil
		}
		err = errs.E(errs.Corrupt, op, "%w", err).At(d.Path(controlNodesFile)).WithHint("remove the file")
	}
	m, memberErr := d.Member()
	failures := slices.DeleteFunc([]error{err, memberErr}, func(err error) bool { return errors.Is(err, errs.NotFound) })
	return ControlNodes{Current: m.API}, errors.Join(failures...)
}

// SaveControlNodes replaces the list atomically and durably.
func (d NodeDir) SaveControlNodes(c ControlNodes) error {
	data, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return errs.E(errs.Internal, "write the list of control nodes", "%w", err)
	}
	return d.write(controlNodesFile, append(data, '\n'), 0o600)
}
