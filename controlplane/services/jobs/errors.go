package jobs

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// Errors begin with Slurm's text for the same condition, because Slurm clients match on that text to decide what to
// do next.
const (
	accessDenied       = "Access/permission denied"
	disabled           = "Requested operation is presently disabled"
	groupNotPermitted  = "User's group not permitted to use this partition"
	partitionClosed    = "Required partition not available (inactive or drain)"
	tooMuchMemory      = "Memory required by task is not available"
	invalidAccount     = "Invalid account or account/partition combination specified"
	invalidFeature     = "Invalid feature specification"
	invalidGres        = "Invalid generic resource (gres) specification"
	invalidJobID       = "Invalid job id specified"
	invalidLicence     = "Invalid license specification"
	invalidNodeCount   = "Node count specification invalid"
	invalidNodeName    = "Invalid node name specified"
	invalidPartition   = "Invalid partition name specified"
	invalidQOS         = "Invalid qos specification"
	invalidReservation = "Requested reservation is invalid"
	invalidTimeLimit   = "Requested time limit is invalid (missing or exceeds some limit)"
	noSuchNodes        = "Requested node configuration is not available"
	notPending         = "Job is no longer pending execution"
	overLimit          = "Job violates accounting/QOS policy (job submit limit, user's size and/or time limits)"
	tooManyCPUs        = "More processors requested than permitted"
	dependencyProblem  = "Job dependency problem"
)

func errJobNotFound(id uint64) error {
	return errs.E(errs.NotFound, invalidJobID, "job %d not found", id).WithHint("run `squeue` or `sacct` to list the jobs")
}

func errElementNotFound(array uint64, index int) error {
	return errs.E(errs.NotFound, invalidJobID, "job %d has no element %d", array, index).WithHint("run `sacct -j %d` to list its elements", array)
}

func errJobEnded(id uint64) error {
	return errs.E(errs.Conflict, job.AlreadyFinished, "job %d has ended", id).WithHint("run `sacct -j %d` to see its final state", id)
}
