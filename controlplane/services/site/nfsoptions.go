package site

import (
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nfsdaemon"
)

// checkNFSDaemons rejects an option that needs a daemon which no node runs.
func checkNFSDaemons(v barn.View, all []*v1.Mount) error {
	for _, m := range all {
		for _, need := range nfsdaemon.Needs(m.NfsOptions) {
			nodes, err := barn.Table[model.NodeState](model.NodePrefix).List(v, "")
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(nodes, func(n model.NodeState) bool { return n.Has(need.Feature) }) {
				return errs.E(errs.Invalid, "put mount "+m.Name, "%s needs %s, which no node runs", need.Option, need.Name).WithField("nfs_options").
					WithHint("start %s on the hosts and restart their agents, or mount the export on the hosts and omit --nfs", need.Name)
			}
		}
	}
	return nil
}
