package jobs

import (
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// addSlurmSettings adds what the commands need to choose their output, and to choose between this cluster and Slurm.
func addSlurmSettings(v barn.View, out *v1.ListPartitionsResponse) (err error) {
	if out.Slurm, err = site.SlurmSettings(v); err != nil || out.Slurm.GetForwardTo() == "" {
		return err
	}
	all, err := site.Partitions(v)
	for _, p := range all {
		if !site.Forwards(out.Slurm, p) {
			out.OwnPartitions = append(out.OwnPartitions, p.Name)
			out.OwnsDefaultPartition = out.OwnsDefaultPartition || p.IsDefault
		}
	}
	return err
}

// checkNotForwarded rejects a new job that belongs in Slurm. The commands forward such a job themselves, so it comes from
// the API.
func checkNotForwarded(v *siteView, spec *v1.JobSpec) error {
	settings, err := site.SlurmSettings(v)
	if err != nil || settings.GetForwardTo() == "" {
		return err
	}
	all, err := v.partitions()
	if err != nil {
		return err
	}
	names := strings.Split(spec.Partition, ",")
	for _, p := range all {
		if site.Forwards(settings, p) && (slices.Contains(names, p.Name) || spec.Partition == "" && p.IsDefault) {
			return errs.E(errs.Invalid, invalidPartition, "Slurm runs the jobs of partition %s", p.Name).WithHint("submit the job with sbatch on a login node")
		}
	}
	for _, d := range spec.Dependencies {
		if d.Run == "" && d.Job <= plain.LastSlurmJobID {
			return errs.E(errs.Invalid, dependencyProblem, "job %d belongs to Slurm, and a dependency cannot cross the two systems", d.Job).
				WithHint("submit this job without the dependency once job %d has ended", d.Job)
		}
	}
	return nil
}
