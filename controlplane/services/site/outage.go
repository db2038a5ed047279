package site

import (
	"cmp"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
)

// Values of Partition.outage_policy.
const (
	OutageContinue = "continue"
	OutageFence    = "fence"
)

// defaultOutageSeconds is the default of Slurm's SlurmdTimeout.
const defaultOutageSeconds = 300

// OutagePolicy returns a stored partition's outage policy and its timeout. A partition that was created before state
// version 5 has no policy. It is fenced, because its jobs may rely on never running twice.
func OutagePolicy(p *v1.Partition) (policy string, seconds int64) {
	return cmp.Or(p.GetOutagePolicy(), OutageFence), cmp.Or(p.GetOutageTimeoutSeconds(), defaultOutageSeconds)
}

// Outage implements model.Directory.Outage.
func Outage(r barn.Reader, partition string) (model.Outage, error) {
	p, _, err := partitions.Get(r, partition)
	policy, seconds := OutagePolicy(p)
	return model.Outage{Seconds: seconds, Fenced: policy == OutageFence}, err
}

// completeOutagePolicy fills in the outage settings that a request omits. An existing partition keeps its settings,
// so that a script or client that does not know them cannot change them.
func completeOutagePolicy(tx *barn.Tx, p *v1.Partition) error {
	old, exists, err := partitions.Get(tx, p.Name)
	if err != nil || !tx.Has(feature.OutagePolicies) {
		return err
	}
	policy, seconds := OutagePolicy(old)
	if !exists {
		policy = OutageContinue
	}
	p.OutagePolicy = cmp.Or(p.OutagePolicy, policy)
	p.OutageTimeoutSeconds = cmp.Or(p.OutageTimeoutSeconds, seconds)
	return nil
}
