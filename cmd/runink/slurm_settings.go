package main

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/plain"
)

func newSlurmCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "slurm", Short: "Show or set how the Slurm commands behave", Args: cobra.NoArgs,
		Long:    "Show the cluster's settings for sbatch, squeue and the other Slurm commands. Flags change individual settings and\nleave the others unchanged.",
		Example: "  runink slurm --release 24.11",
	}
	given := &v1.SlurmSettings{}
	f := c.Flags()
	f.StringVar(&given.Release, "release", "", "`RELEASE` of Slurm whose output the commands imitate: 22.05 or 24.11")
	f.Uint32Var(&given.FirstJobId, "first-job-id", 0, "lowest `ID` of a new job")
	f.StringVar(&given.ForwardTo, "forward-to", "", "`DIRECTORY` on submit hosts with the commands of a Slurm cluster that has the other partitions; '' ends forwarding")
	applyJobPolicyFlags := addJobPolicyFlags(f)
	applyFlags := func(stored *v1.Site) *v1.Site {
		s := cmp.Or(stored.Slurm, &v1.SlurmSettings{})
		if f.Changed("release") {
			s.Release = given.Release
		}
		if f.Changed("first-job-id") {
			s.FirstJobId = given.FirstJobId
		}
		if f.Changed("forward-to") {
			s.ForwardTo = given.ForwardTo
		}
		if applyJobPolicyFlags(s) || f.Changed("release") || f.Changed("first-job-id") || f.Changed("forward-to") {
			return &v1.Site{Slurm: s}
		}
		return nil
	}
	c.RunE = withAPI(func(c *clusterCmd) error {
		stored, err := editSiteSettings(c.Context(), c.Client, "site.slurm", applyFlags)
		if err != nil {
			return err
		}
		s := cmp.Or(stored.Slurm, &v1.SlurmSettings{})
		return emit(c, s, func(w io.Writer) {
			row(w, "RELEASE", "FIRST JOB ID", "FORWARD TO", "JOBS")
			row(w, cmp.Or(s.Release, plain.Release2205), max(s.FirstJobId, 1), cmp.Or(s.ForwardTo, "-"), settingsText(s.Jobs))
		})
	})
	addClientFlags(c)
	return withOutputFlag(c)
}
