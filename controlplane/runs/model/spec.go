package model

import (
	"cmp"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/template"
)

// Spec describes a submitted run. It changes only while the run is waiting, except for a job's time limit and
// its Divided slices.
type Spec struct {
	ID               string            `json:"id"`
	Name             string            `json:"name"`
	Herd             string            `json:"herd"`
	Owner            string            `json:"owner"`
	BundleDigest     string            `json:"bundle_digest"`
	CodeDigest       string            `json:"code_digest,omitempty"`
	Params           map[string]string `json:"params,omitempty"`
	Inputs           []Input           `json:"inputs,omitempty"`
	Sinks            []Sink            `json:"sinks,omitempty"`
	ConnectorSources []Sink            `json:"connected,omitempty"` // sources that a connector reads, and those of plan.AnnotationsTable
	Slices           []SliceSpec       `json:"slices"`              // in the plan's order
	Edges            []EdgeSpec        `json:"edges,omitempty"`
	Regions          int               `json:"regions"`
	Reread           bool              `json:"reread,omitempty"`   // also read what earlier runs have already read
	Quality          bool              `json:"quality,omitempty"`  // the plan has quality rules
	Mask             bool              `json:"mask,omitempty"`     // the herd requires sinks to mask their PII columns
	MaskKey          bool              `json:"mask_key,omitempty"` // a column uses the tokenize mask, and the herd has a key for it
	Submitted        time.Time         `json:"submitted"`
	// SealKey is the public key that rejected rows are sealed to. It is nil if the plan has no dead-letter file.
	SealKey []byte `json:"seal_key,omitempty"`
	Trace   *Trace `json:"trace,omitempty"` // nil if the run is not traced
	// Terms holds the scheduling options. It is nil for a pipeline that was submitted before state version 3. The
	// run's waiting time is measured from Eligible if that field is set.
	Terms    *scheduler.Terms `json:"job,omitempty"`
	Eligible time.Time        `json:"eligible,omitzero"`
	// Dependencies is set only for pipelines. A job's dependencies are stored by the jobs service, because a job has
	// no run until they are satisfied.
	Dependencies  []*apiv1.JobDependency `json:"dependencies,omitempty"`
	AnyDependency bool                   `json:"any_dependency,omitempty"`
	// Program is set for the run of a batch job, which has no bundle.
	Program *Program `json:"program,omitempty"`
	// Division is set for a job whose tasks may be divided among nodes at placement, from state version 4 on.
	Division *scheduler.Division `json:"division,omitempty"`
	// Divided is set while Slices holds such a division instead of the submitted slices.
	Divided *Divided `json:"divided,omitempty"`
	// Stream is set for a streaming run, from state version 3 on.
	Stream *StreamSpec `json:"stream,omitempty"`
	// Scaling is set for a batch run that can scale, from state version 4 on.
	Scaling *ScalingSpec `json:"scaling,omitempty"`
	// Linked is set if the slices may share processes, and two processes have one connection for all of their edges.
	// See process.go.
	Linked bool `json:"linked,omitempty"`
	// Identity is set for a pipeline that keeps state between runs.
	Identity *plan.Identity `json:"identity,omitempty"`
	// PositionSuffixes holds, by source, the end of the key of a position that is stored per table. It is set only
	// together with Identity.
	PositionSuffixes map[string]string `json:"position_suffixes,omitempty"`

	// Packages lists the archives of Python packages, each under the name of its step. Such a plan has version 5.
	Packages []Input `json:"packages,omitempty"`

	// TableReads lists the sources that read managed tables.
	TableReads []TableRead `json:"table_reads,omitempty"`
	// ExternalWrites lists the external tables whose data the run publishes.
	ExternalWrites []string `json:"external_writes,omitempty"`

	HasDeadLetterFile bool `json:"-"` // the plan has a dead-letter file; valid only during admission
	// TableBytes is the size of the tables in TableReads, or -1 if it is unknown. It is valid only during admission.
	TableBytes int64 `json:"-"`
}

// ErasedCode is the plan.Plan.CodeDigest of a bundle from which a person's data was erased. Such a bundle cannot run.
const ErasedCode = "erased"

// Input is the file that a source block reads.
type Input struct {
	Block  string `json:"block"`
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
	File   string `json:"file,omitempty"`
	URI    string `json:"uri"`
}

// Sink is a sink or dlq block with its URI resolved.
type Sink struct {
	Block string `json:"block"`
	URI   string `json:"uri"`
	// Rejected marks a dead-letter file. The content of its rows is sealed (encrypted).
	Rejected bool `json:"rejected,omitempty"`
	// From state version 5 on, Staged marks a sink whose parts are manifests, and KeepsCopy one with plan.Staging.KeepsCopy.
	Staged    bool `json:"staged,omitempty"`
	KeepsCopy bool `json:"keeps_copy,omitempty"`
}

// SliceSpec holds the parts of the plan that are needed to place and assign a slice.
type SliceSpec struct {
	Name     string              `json:"name"`
	Region   int                 `json:"region"`
	Needs    scheduler.Resources `json:"needs"`
	Labels   []string            `json:"labels,omitempty"`
	Colocate []string            `json:"colocate,omitempty"`
	Domain   string              `json:"domain,omitempty"`
	Spread   bool                `json:"spread,omitempty"`
	Portable bool                `json:"portable,omitempty"` // runs on every architecture
	// UsesIdle is set if the slice does not specify cpu=, so that it may use idle CPUs beyond Needs.
	UsesIdle bool `json:"uses_idle,omitempty"`
	// SpreadWaived is set if the plan requests spread=node but the cluster has a single node (Config.OneNode).
	SpreadWaived bool     `json:"spread_waived,omitempty"`
	TimeSec      int64    `json:"time_sec,omitempty"`
	Sources      []string `json:"sources,omitempty"` // blocks with an Input
	Sinks        []string `json:"sinks,omitempty"`   // blocks that write a part in this slice
	// Secrets refers to secrets by path. Package secrets stores the values.
	Secrets []SecretUse `json:"secrets,omitempty"`
	// Egress lists the external addresses, as host:port, that the slice's connectors connect to. If StepsConnect is
	// set, the slice has no connector, and its Go steps make the connections.
	Egress       []string `json:"egress,omitempty"`
	StepsConnect bool     `json:"steps_connect,omitempty"`
	// Audiences lists the external systems that the slice gets tokens for. TokenStep is the step that the tokens are
	// issued to.
	Audiences []string `json:"audiences,omitempty"`
	TokenStep string   `json:"token_step,omitempty"`
	// ConnectorAudiences is the same for the slice's connectors, from state version 5 on.
	ConnectorAudiences []string `json:"connector_audiences,omitempty"`
	// Providers maps each @llm step of the slice to its provider.
	Providers map[string]string `json:"providers,omitempty"`
	// Publish is the sink whose output this slice publishes after the commit. The slice also runs once before the
	// commit, to check that the external system would accept rows.
	Publish string `json:"publish,omitempty"`
	// OwnsFiles is true if that sink has a plan.ConnectorInfo.FileOwner. It requires state version 6.
	OwnsFiles bool `json:"owns_files,omitempty"`
	// DeadLetter is the dead-letter block for rows that the external system refuses during publishing.
	DeadLetter string `json:"letters,omitempty"`
	// List is the source whose contents this slice lists. Listed holds the sources that this slice reads after
	// another slice has listed their contents. This slice does not start until those listings are done.
	List   string   `json:"list,omitempty"`
	Resume bool     `json:"resume,omitempty"` // list only the data that earlier runs of the pipeline have not read
	Listed []string `json:"listed,omitempty"`

	// These are set only if Spec.Linked is.
	Group  int    `json:"group,omitempty"`   // see plan.Plan.ProcessGroups
	CopyOf string `json:"copy_of,omitempty"` // the first copy, if this is a later one
	// System is the root file system of an external step, as it was when the run was submitted.
	System *apiv1.SystemVersion `json:"system,omitempty"`
}

// FirstCopy returns the name by which the edges of a linked run refer to the slice and its copies.
func (s *SliceSpec) FirstCopy() string { return cmp.Or(s.CopyOf, s.Name) }

// SecretUse describes how a secret is delivered to a slice.
type SecretUse struct {
	Path  string `json:"path"`
	Env   string `json:"env,omitempty"`
	File  string `json:"file,omitempty"`
	Auth  bool   `json:"auth,omitempty"`  // for a connector
	Place string `json:"place,omitempty"` // position in the .dsl file, as file:line:col
}

// EdgeSpec is a plan edge between two slices. In a linked run, it also connects all of their copies.
type EdgeSpec struct {
	ID   int    `json:"id"`
	From string `json:"from"` // slice names
	To   string `json:"to"`
}

// UsesExternalSystems reports whether any slice has a connector, or steps that make external connections or use tokens.
func (s *Spec) UsesExternalSystems() bool {
	return slices.ContainsFunc(s.Slices, func(sl SliceSpec) bool {
		return len(sl.Egress)+len(sl.Audiences)+len(sl.Providers) > 0 || sl.Publish != "" || sl.List != ""
	})
}

// Uploads returns the inputs of the submission: the files of sources, and the packages of steps.
func (s *Spec) Uploads() []Input { return slices.Concat(s.Inputs, s.Packages) }

// InputBlobs returns the digests of the blobs that a pipeline needs to start: its bundle, inputs, packages and systems.
func (s *Spec) InputBlobs() []string {
	digests := []string{s.BundleDigest}
	if s.Stream != nil && s.Stream.UnmarkedBundle != "" {
		digests = append(digests, s.Stream.UnmarkedBundle)
	}
	for _, in := range s.Uploads() {
		digests = append(digests, in.Digest)
	}
	for i := range s.Slices {
		if v := s.Slices[i].System; v != nil {
			digests = append(digests, v.Digest)
		}
	}
	return digests
}

// Lister returns the slice that lists the contents of a source, or nil.
func (s *Spec) Lister(source string) *SliceSpec {
	for i := range s.Slices {
		if s.Slices[i].List == source {
			return &s.Slices[i]
		}
	}
	return nil
}

// Slice returns the named slice of the plan or worker, or nil.
func (s *Spec) Slice(name string) *SliceSpec {
	for i := range s.Slices {
		if s.Slices[i].Name == name {
			return &s.Slices[i]
		}
	}
	return s.worker(name)
}

// Program marks the run of a batch job, which executes a user's script instead of a bundle and has one slice on each
// of its nodes. The slice with the lowest name runs the script, and the others stop when it exits. Such a run has no
// outputs to commit. Because a script can have arbitrary side effects, it is restarted only if its node fails or it
// is requeued.
type Program struct {
	// Job and Task identify the run to the jobs service. Task is unique across runs.
	Job       uint64 `json:"job"`
	Task      uint64 `json:"task"`
	NoRestart bool   `json:"no_restart,omitempty"` // fail instead of restarting if a node fails
}

// Independent reports whether the run's regions can be scheduled independently: placing one region does not affect
// whether or where another region can be placed. This is not true of a run with a QOS, because QOS limits count the
// run once, however many of its regions are placed.
func (s *Spec) Independent() bool {
	return s.Regions == 1 || (s.Terms == nil || s.Terms.QOS == "") && !slices.ContainsFunc(s.Slices, func(sl SliceSpec) bool {
		return sl.Spread || sl.Domain != "" || len(sl.Colocate) > 0
	})
}

// TermsOf returns the scheduling options of a slice's region. A publisher has its own region, which has no time
// limit and is never preempted.
func (s *Spec) TermsOf(sl *SliceSpec) *scheduler.Terms {
	if s.Terms == nil || sl.Publish == "" {
		return s.Terms
	}
	t := *s.Terms
	t.Limit, t.NoPreempt = 0, true
	return &t
}

// Needs returns the total resource requests of a region's slices.
func (s *Spec) Needs(region int) (sum scheduler.Resources) {
	if s.Scaling != nil && region >= s.Regions { // a worker
		return s.HomeOf(region).Needs
	}
	for i := range s.Slices {
		if s.Slices[i].Region == region {
			sum = sum.Plus(s.Slices[i].Needs)
		}
	}
	return sum
}

// Expand replaces each ${name} in a string from the plan with the value of the run's parameter.
func (s *Spec) Expand(text string) (string, error) { return template.Text(text, s.Params) }
