package jobs

import (
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// candidateNodes returns the nodes of --nodelist if the job may run on any of them, instead of requiring all. Slurm 22.05
// rejects such a job. Choosing another release needs state version 5, so all replicas build the same run.
func candidateNodes(r barn.Reader, spec *v1.JobSpec) ([]string, error) {
	if !job.ListsSurplusNodes(spec) {
		return nil, nil
	}
	settings, err := site.SlurmSettings(r)
	if settings.GetRelease() != plain.Release2411 {
		return nil, err
	}
	return spec.NodeNames, nil
}

// anyNodeOf returns a selector that each of the nodes satisfies.
func anyNodeOf(names []string) string {
	const prefix = model.LabelNode + "="
	return prefix + strings.Join(names, "|"+prefix)
}

// requiredNodes returns the nodes on which the first shares of a sized job must run.
func (r *record) requiredNodes() []string {
	if len(r.Spec.NodeNames) > nodesIn(r.Shares) {
		return nil
	}
	return r.Spec.NodeNames
}
