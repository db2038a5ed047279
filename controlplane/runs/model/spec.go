package model

import (
	"regexp"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
)

// Spec is what was submitted. It changes only while a run waits, and for the time limit of a job.
type Spec struct {
	ID           string            `json:"id"`
	Name         string            `json:"name"`
	Herd         string            `json:"herd"`
	Owner        string            `json:"owner"`
	BundleDigest string            `json:"bundle_digest"`
	CodeDigest   string            `json:"code_digest,omitempty"`
	Params       map[string]string `json:"params,omitempty"`
	Inputs       []Input           `json:"inputs,omitempty"`
	Sinks        []Sink            `json:"sinks,omitempty"`
	Connected    []Sink            `json:"connected,omitempty"` // sources that a connector reads
	Slices       []SliceSpec       `json:"slices"`              // in the plan's order
	Edges        []EdgeSpec        `json:"edges,omitempty"`
	Regions      int               `json:"regions"`
	Reread       bool              `json:"reread,omitempty"`   // also what earlier runs have read
	Quality      bool              `json:"quality,omitempty"`  // the plan has quality rules
	Mask         bool              `json:"mask,omitempty"`     // its herd has the sinks mask their pii columns
	MaskKey      bool              `json:"mask_key,omitempty"` // a column has the mask tokenize, and the herd has a key for it
	Submitted    time.Time         `json:"submitted"`
	// SealKey is the public key that rejected rows are sealed to; nil where the plan has no
	// dead-letter file.
	SealKey []byte `json:"seal_key,omitempty"`
	Trace   *Trace `json:"trace,omitempty"` // nil: the run is not traced
	// Terms are nil for a pipeline that was submitted before state version 3. The run's age counts from Eligible if that is set.
	Terms    *scheduler.Terms `json:"job,omitempty"`
	Eligible time.Time        `json:"eligible,omitzero"`
	// Dependencies are those of a pipeline. The service of jobs keeps those of a job, which has no run before they hold.
	Dependencies  []*apiv1.JobDependency `json:"dependencies,omitempty"`
	AnyDependency bool                   `json:"any_dependency,omitempty"`
	// Program is set for the run of a batch job, which has no bundle.
	Program *Program `json:"program,omitempty"`
	// Stream is set if the run never ends, from state version 3 on.
	Stream *StreamSpec `json:"stream,omitempty"`

	Seals bool `json:"-"` // the plan has a dead-letter file; known only during admission
}

// Input is the file that a source block reads.
type Input struct {
	Block  string `json:"block"`
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
	File   string `json:"file,omitempty"`
	URI    string `json:"uri"`
}

// Sink is a sink or dlq block, its URI resolved.
type Sink struct {
	Block string `json:"block"`
	URI   string `json:"uri"`
	// Rejected: it is a dead-letter file, whose rows hold sealed content.
	Rejected bool `json:"rejected,omitempty"`
}

// SliceSpec is what placing and assigning a slice needs of the plan.
type SliceSpec struct {
	Name     string              `json:"name"`
	Region   int                 `json:"region"`
	Needs    scheduler.Resources `json:"needs"`
	Labels   []string            `json:"labels,omitempty"`
	Colocate []string            `json:"colocate,omitempty"`
	Domain   string              `json:"domain,omitempty"`
	Spread   bool                `json:"spread,omitempty"`
	Portable bool                `json:"portable,omitempty"` // it runs on every architecture
	// UsesIdle says that the slice states no cpu=, so it may use idle processors beyond Needs.
	UsesIdle bool `json:"uses_idle,omitempty"`
	// SpreadWaived: the plan asks for it, and this cluster does not give it (Config.OneNode).
	SpreadWaived bool     `json:"spread_waived,omitempty"`
	TimeSec      int64    `json:"time_sec,omitempty"`
	Sources      []string `json:"sources,omitempty"` // blocks with an Input
	Sinks        []string `json:"sinks,omitempty"`   // blocks that write a part here
	// Secrets are by path; the values are in package secrets.
	Secrets []SecretUse `json:"secrets,omitempty"`
	// Egress are the addresses outside the cluster that its connectors connect to, as host:port. With StepsConnect they
	// are those of its Go steps: such a slice has no connector.
	Egress       []string `json:"egress,omitempty"`
	StepsConnect bool     `json:"steps_connect,omitempty"`
	// Audiences are the systems for which the slice gets tokens, in the name of its step TokenStep.
	Audiences []string `json:"audiences,omitempty"`
	TokenStep string   `json:"token_step,omitempty"`
	// Providers are those of its @llm steps, by block.
	Providers map[string]string `json:"providers,omitempty"`
	// Publish is the sink whose output the slice makes visible, after the commit. Before, it runs once to see whether
	// the other system would take rows.
	Publish string `json:"publish,omitempty"`
	// Letters is the dead letter for rows that the other system refuses when they are published.
	Letters string `json:"letters,omitempty"`
	// List is the source of which the slice lists what there is to read. Listed are the sources that the slice reads
	// by such lists: it waits for them.
	List   string   `json:"list,omitempty"`
	Resume bool     `json:"resume,omitempty"` // only what no earlier run of the pipeline has read
	Listed []string `json:"listed,omitempty"`
}

// SecretUse is how a slice gets a secret.
type SecretUse struct {
	Path  string `json:"path"`
	Env   string `json:"env,omitempty"`
	File  string `json:"file,omitempty"`
	Auth  bool   `json:"auth,omitempty"`  // for a connector
	Place string `json:"place,omitempty"` // in the .dsl, file:line:col
}

// EdgeSpec is a plan edge between two slices.
type EdgeSpec struct {
	ID   int    `json:"id"`
	From string `json:"from"` // slices
	To   string `json:"to"`
}

// Connects reports whether a slice has a connector, or steps that connect or have tokens.
func (s *Spec) Connects() bool {
	return slices.ContainsFunc(s.Slices, func(sl SliceSpec) bool {
		return len(sl.Egress)+len(sl.Audiences)+len(sl.Providers) > 0 || sl.Publish != "" || sl.List != ""
	})
}

// Lister is the slice that lists what there is to read of a source.
func (s *Spec) Lister(source string) *SliceSpec {
	for i := range s.Slices {
		if s.Slices[i].List == source {
			return &s.Slices[i]
		}
	}
	return nil
}

func (s *Spec) Slice(name string) *SliceSpec {
	for i := range s.Slices {
		if s.Slices[i].Name == name {
			return &s.Slices[i]
		}
	}
	return nil
}

// Program marks a run that runs a user's program instead of a bundle, with one slice on each of its nodes. The slice
// with the lowest name runs the script, and the others end with it. Such a run has no outputs to commit. It
// starts again only if its node fails or it is requeued, because a program may have effects anywhere.
type Program struct {
	// Job and Task name it for its owner. No two runs have the same Task.
	Job       uint64 `json:"job"`
	Task      uint64 `json:"task"`
	NoRestart bool   `json:"no_restart,omitempty"` // it fails with its node
}

// Independent reports whether what is placed of one region says nothing about whether and where the
// slices of another may go. A QOS counts a run as one, whichever of its regions are placed.
func (s *Spec) Independent() bool {
	return s.Regions == 1 || (s.Terms == nil || s.Terms.QOS == "") && !slices.ContainsFunc(s.Slices, func(sl SliceSpec) bool {
		return sl.Spread || sl.Domain != "" || len(sl.Colocate) > 0
	})
}

// TermsOf returns the terms of a slice's region. A publication has a region of its own, and is never cut off.
func (s *Spec) TermsOf(sl *SliceSpec) *scheduler.Terms {
	if s.Terms == nil || sl.Publish == "" {
		return s.Terms
	}
	t := *s.Terms
	t.Limit, t.NoPreempt = 0, true
	return &t
}

// Needs returns what the slices of a region request in sum.
func (s *Spec) Needs(region int) (sum scheduler.Resources) {
	for i := range s.Slices {
		if s.Slices[i].Region == region {
			sum = sum.Plus(s.Slices[i].Needs)
		}
	}
	return sum
}

// Expand replaces ${name} in a text of the plan by the run's parameters.
func (s *Spec) Expand(text string) (string, error) { return expand(text, s.Params) }

var paramRef = regexp.MustCompile(`\$\{([^}]*)\}`)

// expand replaces ${name} in a URI.
func expand(s string, params map[string]string) (string, error) {
	var err error
	out := paramRef.ReplaceAllStringFunc(s, func(m string) string {
		v, ok := params[m[2:len(m)-1]]
		if !ok && err == nil {
			err = errs.E(errs.Invalid, "expand", "%s names no parameter", m)
		}
		return v
	})
	return out, err
}
