// Package feature is the table of everything that not all releases support.
//
// Control nodes announce the newest state version that they support, and the cluster's state version is one that all
// of them support. A Feature is available from its state version on. Agents announce their features by name when they
// open a session. Code asks for a feature, and never compares versions.
//
// The values are stored in Barn or decide how its log is replayed, so a released value must never change.
package feature

import "github.com/runink/runink/internal/errs"

// Feature is a behaviour of the control plane. Its value is the state version that introduced it.
type Feature uint16

// Release 0.2.
const (
	BoundedExpiry   Feature = 2 // a command examines a limited number of tokens and keys for expiry
	Catalog         Feature = 2
	CommitHooks     Feature = 2 // services update their tables in the entry that commits a run
	ExitUsage       Feature = 2 // exits record their resource usage
	HerdDataDeleted Feature = 2 // deleting a herd also deletes the services' records of it
	KeyRotation     Feature = 2 // of CAs and key-encryption keys
	MaskKeys        Feature = 2
	NodeGPUs        Feature = 2
	RunDeletion     Feature = 2
	StoredLogs      Feature = 2
)

// Release 0.3.
const (
	BlockUsage        Feature = 3 // time and memory of each block
	HerdAudit         Feature = 3 // audit records are retained per herd
	HerdPurge         Feature = 3 // deleting a herd deletes everything that it owns
	JobMail           Feature = 3
	JobUpdates        Feature = 3 // of dependencies, begin times, accounts and the limits of running jobs
	Overcommit        Feature = 3
	PartitionChoices  Feature = 3 // a job waits in several partitions
	PartitionSettings Feature = 3 // systems, networks, sleep, architectures and RDMA
	QueuedPipelines   Feature = 3 // pipelines have scheduling terms, and jobs can depend on them
	RequeueEnded      Feature = 3
	StorageQuotas     Feature = 3
	Streams           Feature = 3
	UserSettings      Feature = 3 // per-user limits and group names
)

// Release 0.4.
const (
	ArrayElements      Feature = 4 // holds, updates and throttling of individual elements
	AttemptDetails     Feature = 4 // accounting has each attempt's exit, and each step's memory and GPUs
	Budgets            Feature = 4 // and submit filters
	BulkCancel         Feature = 4
	Deadlines          Feature = 4
	DividedJobs        Feature = 4 // a job's tasks are divided among nodes at placement
	GPUAccounting      Feature = 4
	Links              Feature = 4 // slices share processes and connections
	LongLeases         Feature = 4
	RoutableJobs       Feature = 4
	RunListFilters     Feature = 4
	Scaling            Feature = 4 // batch runs are resized and divided into tasks
	SiteStorage        Feature = 4 // file system types of mounts, and subnets of partitions
	StablePrefixes     Feature = 4 // a node that joins again keeps its addresses
	StreamRelease      Feature = 4 // a stream releases external resources, such as replication slots
	Suspension         Feature = 4
	Switches           Feature = 4
	TableSnapshots     Feature = 4 // lineage names the snapshot of a lake table
	UnlimitedTime      Feature = 4
	UtilizationHistory Feature = 4
)

// Release 0.5.
const (
	AtomicRestore   Feature = 5 // a backup is restored through the Raft log
	Backups         Feature = 5 // the cluster backs itself up
	BatchBackoff    Feature = 5 // a batch run waits for a source or sink that is unavailable
	BudgetHints     Feature = 5 // a run that its budget has stopped gets its own hint
	Checksums       Feature = 5 // each value in Barn's tables has one, and replicas compare hashes
	ClusterNotices  Feature = 5 // notifications about the problems that health checks find
	DuplicateNodes  Feature = 5 // Barn remembers machines that have a copy of a node's key
	HeldParts       Feature = 5 // any process of a batch run can store a part of its outputs
	KeyRenewal      Feature = 5 // API keys can be renewed, and a netboot key needs no expiry time
	ManagedTables   Feature = 5 // the cluster stores tables, and their commits start runs
	MemoryRetries   Feature = 5 // a batch run that has exhausted its memory is retried with more
	OutagePolicies  Feature = 5 // jobs outlive their node's lease, and accounting uses the node's time of exit
	Partitions      Feature = 5 // a schedule keeps a record of each partition, and runs backfills
	PlanVersion5    Feature = 5 // every control node can read such a plan
	Pools           Feature = 5 // a slice can have several workers on a node, and costly steps get workers
	Projects        Feature = 5 // one entry replaces all schedules of a project
	PromptDeletion  Feature = 5 // while disks are low on space, the blobs of deleted runs have no grace period
	Recovery        Feature = 5 // one replica can continue alone, and nodes reject the control nodes that it gave up
	ReplacedSinks   Feature = 5 // --reread replaces the rows of keyed sinks
	ReopenedOutputs Feature = 5 // a publication that a sink has refused waits for the correction of its row
	SavedWork       Feature = 5 // workers outlive their coordinator, and its successor adopts their work
	ScratchInStore  Feature = 5 // nodes without a disk keep temporary files in the S3 store
	SlurmSites      Feature = 5 // the settings for a site that moves from Slurm, and cluster apply
	SpareVoters     Feature = 5 // the leader chooses which control nodes vote
	Rollouts        Feature = 5 // the leader upgrades and reboots groups of nodes
	StateIdentity   Feature = 5 // positions, checkpoints and row counts record the sources and sinks of their pipeline

	StreamDependencies Feature = 5 // a streaming run can wait for other runs and jobs
)

// Since release 0.5.
const (
	CheckpointPlans Feature = 6 // a checkpoint references the bundle that wrote it
	PlanVersion6    Feature = 6 // every control node can read such a plan
)

// Version returns the state version that introduced the feature.
func (f Feature) Version() uint16 { return uint16(f) }

// In reports whether a cluster with the given state version has the feature.
func (f Feature) In(stateVersion uint16) bool { return stateVersion >= f.Version() }

// Missing returns the errs.Unimplemented for a request that needs the feature. what describes the request.
func (f Feature) Missing(what string) *errs.Error {
	return errs.E(errs.Unimplemented, "", "%s requires state version %d", what, f).WithHint("upgrade all control nodes first")
}
