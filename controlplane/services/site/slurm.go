package site

import (
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/plain"
)

const slurmSettings barn.Table[*v1.SlurmSettings] = Prefix + "slurm" // a single record

// LiveJobs is the queue's index of the jobs that have not ended. Its values are their IDs, in ascending order.
const LiveJobs barn.Table[uint64] = "/job/live/"

// SlurmSettings returns the settings of the Slurm commands, or nil if no operator has changed them.
func SlurmSettings(r barn.Reader) (*v1.SlurmSettings, error) {
	s, _, err := slurmSettings.Get(r, "")
	return s, err
}

func putSlurmSettings(tx *barn.Tx, s *v1.SlurmSettings) error {
	if s == nil {
		return nil
	}
	check := checkDistinctIDs
	if s.ForwardTo == "" {
		check = checkAllHaveMoved
	}
	if err := check(tx, s); err != nil {
		return err
	}
	tx.Audit(map[string]string{"slurm": fmt.Sprintf("release %q, first job ID %d, forward to %q", s.Release, s.FirstJobId, s.ForwardTo)})
	return slurmSettings.Put(tx, "", s)
}

// checkAllHaveMoved refuses to end forwarding while users still need it to reach their jobs in Slurm.
func checkAllHaveMoved(tx *barn.Tx, _ *v1.SlurmSettings) error {
	current, err := SlurmSettings(tx)
	if err != nil {
		return err
	}
	all, err := Partitions(tx)
	for _, p := range all {
		if Forwards(current, p) {
			return errs.E(errs.Conflict, "put the Slurm settings", "Slurm still runs the jobs of partition %s", p.Name).
				WithField("forward_to").WithHint("move the partition first, or run `runink partition delete %s`", p.Name)
		}
	}
	return err
}

// checkDistinctIDs ensures that a job's ID tells the commands which system has the job.
func checkDistinctIDs(tx *barn.Tx, s *v1.SlurmSettings) error {
	const op = "put the Slurm settings"
	if s.FirstJobId <= plain.LastSlurmJobID {
		return errs.E(errs.Invalid, op, "forwarding needs job IDs above %d, the last one that Slurm can assign", plain.LastSlurmJobID).
			WithField("first_job_id").WithHint("add --first-job-id %d", plain.SuggestedFirstJobID)
	}
	ids, err := LiveJobs.List(tx, "")
	if err != nil {
		return err
	}
	if len(ids) > 0 && ids[0] <= plain.LastSlurmJobID {
		return errs.E(errs.Conflict, op, "job %d has not ended, and the commands would look for it in Slurm", ids[0]).
			WithField("forward_to").WithHint("set only --first-job-id now, and --forward-to after the earlier jobs have ended")
	}
	return nil
}

// Forwards reports whether new jobs for a partition go to Slurm.
func Forwards(s *v1.SlurmSettings, p *v1.Partition) bool { return s.GetForwardTo() != "" && p.Forward }
