package jobs

import "github.com/runink/runink/internal/errs"

// Refusals begin with Slurm's text for the same error, because its clients decide by that text what to do next.
const (
	accessDenied       = "Access/permission denied"
	alreadyFinished    = "Job has already finished"
	disabled           = "Requested operation is presently disabled"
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
	wrongDependency    = "Job dependency problem"
)

func noJob(id uint64) error {
	return errs.E(errs.NotFound, invalidJobID, "there is no job %d", id).WithHint("`squeue` and `sacct` list the jobs")
}

func noElement(array uint64, index int) error {
	return errs.E(errs.NotFound, invalidJobID, "job %d has no element %d", array, index).WithHint("`sacct -j %d` lists its elements", array)
}

func hasEnded(id uint64) error {
	return errs.E(errs.Conflict, alreadyFinished, "job %d has ended", id).WithHint("`sacct -j %d` shows how", id)
}

func needsVersion(version int, what string) error {
	return errs.E(errs.Unimplemented, "", "%s needs state version %d", what, version).WithHint("an operator must upgrade all control nodes first")
}
