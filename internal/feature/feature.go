// Package feature is the table of everything that not all releases support.
//
// Control nodes announce the newest state version that they support, and the cluster's state version is one that all
// of them support. A Feature is available from its state version on. Agents announce their features by name when they
// open a session. Code asks for a feature, and never compares versions.
//
// The values are stored in Barn or decide how its log is replayed, so a released value must never change.
package feature

import "github.com/runink/runink/internal/errs"

// OldestPeer is the oldest release whose nodes can be in a cluster with this one, and OldestStateVersion is its state
// version. Only command handlers ask for the features up to that version, because they replay stored logs.
const (
	OldestPeer         = "0.5"
	OldestStateVersion = 5
)

// Feature is a behaviour of the control plane. Its value is the state version that introduced it.
type Feature uint16

// State version 2.
const (
	BoundedExpiry   Feature = 2 // a command examines a limited number of tokens and keys for expiry
	CommitHooks     Feature = 2 // services update their tables in the entry that commits a run
	HerdDataDeleted Feature = 2 // deleting a herd also deletes the services' records of it
)

// State version 3.
const (
	HerdAudit     Feature = 3 // audit records are retained per herd
	HerdPurge     Feature = 3 // deleting a herd deletes everything that it owns
	JobMail       Feature = 3
	RequeueEnded  Feature = 3
	StorageQuotas Feature = 3
	UserSettings  Feature = 3 // per-user limits and group names
)

// State version 4.
const (
	ArrayElements  Feature = 4 // holds, updates and throttling of individual elements
	AttemptDetails Feature = 4 // accounting has each attempt's exit, and each step's memory and GPUs
	Budgets        Feature = 4 // and submit filters
	GPUAccounting  Feature = 4
	RoutableJobs   Feature = 4
	StablePrefixes Feature = 4 // a node that joins again keeps its addresses
)

// State version 5.
const (
	BatchBackoff   Feature = 5 // a batch run waits for a source or sink that is unavailable
	BudgetHints    Feature = 5 // a run that its budget has stopped gets its own hint
	Checksums      Feature = 5 // each value in Barn's tables has one, and replicas compare hashes
	KeyRenewal     Feature = 5 // API keys can be renewed, and a netboot key needs no expiry time
	ManagedTables  Feature = 5 // the cluster stores tables, and their commits start runs
	MemoryRetries  Feature = 5 // a batch run that has exhausted its memory is retried with more
	OutagePolicies Feature = 5 // jobs outlive their node's lease, and accounting uses the node's time of exit
	PromptDeletion Feature = 5 // while disks are low on space, the blobs of deleted runs have no grace period
	Recovery       Feature = 5 // one replica can continue alone, and nodes reject the control nodes that it gave up
	ReplacedSinks  Feature = 5 // --reread replaces the rows of keyed sinks
	SavedWork      Feature = 5 // workers outlive their coordinator, and its successor adopts their work
	SlurmSites     Feature = 5 // the settings for a site that moves from Slurm, and cluster apply
	StateIdentity  Feature = 5 // positions, checkpoints and row counts record the sources and sinks of their pipeline
)

// State version 6.
const (
	BackfillRequests  Feature = 6 // a partition records a backfill apart from its other reasons to run, and a change of input files
	CheckpointPlans   Feature = 6 // a checkpoint references the bundle that wrote it
	DependentKeys     Feature = 6 // an API key that another key has created ends with that key
	EncryptedBackups  Feature = 6 // every control node can read such a backup
	Erasure           Feature = 6 // an erasure covers inputs, texts and the files of all nodes, and is repeated after a restore
	FailedDeadLetters Feature = 6 // a failed run keeps its rejected rows
	FirstBrokenRows   Feature = 6 // the result of a quality rule names the first rows that break it
	IdleBootKeys      Feature = 6 // a netboot key expires when it is no longer used
	JobIDsByTime      Feature = 6 // the job IDs that a recovery skips grow with the age of its state
	LogsOverTLS       Feature = 6 // the log receiver can use TLS
	LostStaging       Feature = 6 // a run fails if the staged output of a sink is gone
	OldColumnMarks    Feature = 6 // the catalog can describe a column that only an earlier version has
	OpaqueDigests     Feature = 6 // every control node accepts the digests that viewers get in place of real ones
	OwnedNames        Feature = 6 // a user's name belongs to one issuer and subject, and sessions end with their issuer
	PlanVersion6      Feature = 6 // every control node can read such a plan
	ReadAudit         Feature = 6 // reads of data are audited, and the audit log records what retention has removed
	SecretLimits      Feature = 6 // a secret can be limited to pipelines and service accounts
	StateOrigins      Feature = 6 // a checkpoint records how the inputs of its stateful steps are computed
)

// Version returns the state version that introduced the feature.
func (f Feature) Version() uint16 { return uint16(f) }

// In reports whether a cluster with the given state version has the feature.
func (f Feature) In(stateVersion uint16) bool { return stateVersion >= f.Version() }

// Missing returns the errs.Unimplemented for a request that needs the feature. what describes the request.
func (f Feature) Missing(what string) *errs.Error {
	return errs.E(errs.Unimplemented, "", "%s requires state version %d", what, f).WithHint("upgrade all control nodes first")
}
