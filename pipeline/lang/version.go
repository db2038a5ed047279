package lang

import (
	"fmt"
	"strings"
)

// Version is a version of the language. All versions share one compiler and one engine, and a version only selects the
// defaults below. The compiler reads these fields and never compares names.
//
// A released version never changes. A wrong result is corrected in every version, but a better default needs a new one.
type Version struct {
	// Name is the release that introduced the version. It is empty for a pipeline that states no version.
	Name string
	// Nulls is the default of @nulls.
	Nulls string
	// GuessesSectionNumbers reads a column as text if its sample has values such as 1.1 and 1.10.
	GuessesSectionNumbers bool
	// ReadsLiterally keeps a column of JSON or XML as text if it has blank strings or numbers such as .5, unless the
	// pipeline needs another type. Where a reader corrects a wrong result of release 0.4, the pipeline gets a warning.
	ReadsLiterally bool
	// AllowsChangesAsRows lets a pipeline that ignores the operation column of a CDC source take each change for a new
	// row, if it cannot run or resume otherwise.
	AllowsChangesAsRows bool
	// AllowsMisspeltMembers makes an unknown struct member a warning, even if it resembles a known one.
	AllowsMisspeltMembers bool
	// AllowsNarrowerCopies lets a copy of a table round the values of a column that has always been narrower than its source.
	AllowsNarrowerCopies bool
	// AllowsLostExclusions sends the rejected rows on the excluding side of NOT IN, EXCEPT or an anti join to the
	// catch-all @dlq, with a warning, instead of failing the run.
	AllowsLostExclusions bool
	// KeepsDeclaredTypes gives a source's UUIDs, intervals and times of day their own types, instead of text and durations.
	KeepsDeclaredTypes bool
	// StagesOutputs writes a batch sink directly to its external system, if the connector can, and keeps no copy.
	// Otherwise only a cluster that runs tasks does so, and keeps a copy.
	StagesOutputs bool
	// OrdersBranches merges the branches of one stream one after another, instead of batch by batch.
	OrdersBranches bool
	// SamplesByFile lets the choice of a sample depend on each row's position in its file, instead of in the whole source.
	SamplesByFile bool
	// ParallelMeansWorkers makes @parallel in a batch pipeline a number of workers, instead of copies of a slice.
	// Otherwise only a cluster that runs tasks does so.
	ParallelMeansWorkers bool
	// PrunesEdges sends a slice of a batch pipeline only the columns that it reads. Their source then does not decode the
	// other columns, and so rejects no row because of them.
	PrunesEdges bool
}

// Versions returns all versions, oldest first.
func Versions() []Version {
	return []Version{
		{Name: "0.4", Nulls: "reject", GuessesSectionNumbers: true, ReadsLiterally: true, AllowsChangesAsRows: true, AllowsMisspeltMembers: true, AllowsNarrowerCopies: true, AllowsLostExclusions: true},
		{Name: "0.5", Nulls: "sql", KeepsDeclaredTypes: true, StagesOutputs: true, OrdersBranches: true, SamplesByFile: true, ParallelMeansWorkers: true, PrunesEdges: true},
	}
}

// NewestVersion returns the version for new pipelines.
func NewestVersion() Version {
	all := Versions()
	return all[len(all)-1]
}

// UnstatedVersion returns the version of a pipeline without @language.
func UnstatedVersion() Version {
	v := Versions()[0]
	v.Name = ""
	return v
}

// VersionNames returns the names of all versions, oldest first.
func VersionNames() (names []string) {
	for _, v := range Versions() {
		names = append(names, v.Name)
	}
	return names
}

// ParseVersion returns the version with the given name.
func ParseVersion(name string) (Version, error) {
	for _, v := range Versions() {
		if v.Name == name {
			return v, nil
		}
	}
	return UnstatedVersion(), fmt.Errorf("unknown language version %q", name)
}

// VersionHint is the hint for an error from ParseVersion.
func VersionHint() string {
	return "use " + strings.Join(VersionNames(), " or ") + "; a later version needs a newer runink"
}

// IsStated reports whether the pipeline has @language.
func (v Version) IsStated() bool { return v.Name != "" }

// Annotation returns the line that states the version, or "" if it is not stated.
func (v Version) Annotation() string {
	if !v.IsStated() {
		return ""
	}
	return "@language(" + Quote(v.Name) + ")\n"
}
