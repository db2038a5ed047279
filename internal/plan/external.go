package plan

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"
)

// External describes a step that runs in a child process: a Python step or an exec step. The step's own keys are in
// Step.Settings, as JSON values whose strings may contain ${param}.
type External struct {
	// Script is the file of a Python step, and Target is its function or class. Both are empty for an exec step.
	Script string `json:"script,omitempty"`
	Target string `json:"target,omitempty"`
	// Command is the command line, or the interpreter of a Python step if the step names one. It may contain ${param}.
	Command []string `json:"command,omitempty"`
	// Files lists the files that the bundle carries for the step. They are relative to the .dsl file, and sorted.
	Files []string `json:"files,omitempty"`
	// System names the root file system of the step's slice in a cluster.
	System string `json:"system,omitempty"`
	// Packages is nil unless the step brings its own Python packages.
	Packages *Packages `json:"packages,omitempty"`

	Input  []string `json:"input"`  // the columns that the process receives
	Answer string   `json:"answer"` // schema of the columns that it adds
	// LogicalTypes makes both directions use Arrow's nested and logical types instead of text.
	LogicalTypes bool `json:"logical_types,omitempty"`

	Timeout   time.Duration `json:"timeout"`              // for the start, and for each batch
	BatchSize int           `json:"batch_size,omitempty"` // maximum rows; 0 means no limit
	Processes int           `json:"processes,omitempty"`  // maximum for each slice; 0 lets the engine decide
}

// Packages is a directory from `pip install --target`. It is not part of the bundle, because it is large and rarely changes.
// A submission supplies its tar archive as an input that has the name of the step.
type Packages struct {
	Dir    string `json:"dir"`    // relative to the .dsl file
	Digest string `json:"digest"` // of the archive
	Size   int64  `json:"size"`   // of the archive, in bytes
}

// MaxPackages is the maximum of Packages.Size.
const MaxPackages = 1 << 30

// PackagesPath returns the directory of an unpacked bundle in which a node puts the packages with the given digest.
func PackagesPath(digest string) string { return "packages-" + strings.TrimPrefix(digest, "sha256:") }

// PythonVariable is the environment variable that selects the interpreter of a local run and of `runink dev`.
const PythonVariable = "RUNINK_PYTHON"

// NeedsSystem reports whether the step's program comes from a root file system. A static program in the bundle does not.
func (x *External) NeedsSystem() bool {
	return x.System != "" || x.Script != "" || x.Packages != nil || !strings.HasPrefix(x.Command[0], "./")
}

// Packages returns the Python packages of an external step, or nil.
func (b *Block) Packages() *Packages {
	if !b.IsExternal() {
		return nil
	}
	return b.Step.External.Packages
}

// The optional columns of an external step's answer.
const (
	AnswerRow   = "row"   // the index of the input row
	AnswerError = "error" // why that row is rejected
)

// FilesDir is the directory of a bundle that holds External.Files.
const FilesDir = "files"

// externalMemory is the default memory of a slice with an external step. Python with pyarrow and pandas needs about a
// third of it.
const externalMemory = 384 << 20

// IsExternal reports whether the block is a Python step or an exec step.
func (b *Block) IsExternal() bool { return b.Step != nil && b.Step.External != nil }

// RunsUserCode reports whether the block is a Go step or an external step.
func (b *Block) RunsUserCode() bool { return b.IsExternal() || b.Step != nil && b.Step.Func != "" }

// HasExternalSteps reports whether any block is an external step.
func (p *Plan) HasExternalSteps() bool {
	return slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.IsExternal() })
}

// ExternalStep returns the external step of a slice, or nil. A slice has at most one.
func (p *Plan) ExternalStep(sl *Slice) *Block {
	for _, name := range sl.Blocks {
		if b := p.Find(name); b.IsExternal() {
			return b
		}
	}
	return nil
}

// BaseMemory returns the bytes that a slice requests, or else its default.
func (p *Plan) BaseMemory(sl *Slice) int64 {
	if p.ExternalStep(sl) != nil {
		return cmp.Or(sl.Requires.Memory, externalMemory)
	}
	return cmp.Or(sl.Requires.Memory, DefaultMemory)
}

// StepFiles returns the files of all external steps, sorted.
func (p *Plan) StepFiles() (names []string) {
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.IsExternal() {
			names = append(names, b.Step.External.Files...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func validateExternal(b *Block) error {
	if b.Step == nil || b.Step.Kind != StepExec && !b.IsExternal() {
		return nil
	}
	x := b.Step.External
	if x == nil || b.Step.Kind != StepExec || x.Script == "" && len(x.Command) == 0 || len(x.Input) == 0 || x.Answer == "" {
		return errors.New("an exec step requires a script or a command, input columns and an output contract")
	}
	if x.Timeout <= 0 || x.BatchSize < 0 || x.Processes < 0 {
		return errors.New("the step has an invalid timeout, batch size or number of processes")
	}
	if p := x.Packages; p != nil && (p.Dir == "" || p.Size <= 0 || p.Size > MaxPackages) {
		return errors.New("the step's packages have no directory or an invalid size")
	}
	for _, name := range x.Files {
		if !fs.ValidPath(name) {
			return fmt.Errorf("file %q is outside the pipeline's directory", name)
		}
	}
	return nil
}
