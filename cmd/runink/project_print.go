package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

// dirtySuffix follows the commit of a project that had uncommitted changes.
const dirtySuffix = "-dirty"

var changeSigns = map[string]string{"add": "+", "update": "~", "remove": "-"}

// plainChanges describes the changes that have no details.
var plainChanges = map[string]string{"add": "is new", "update": "has a new version", "remove": "is removed"}

func printProjectChanges(w io.Writer, changes []*v1.ProjectChange) {
	for _, change := range changes {
		name, details := changeSigns[change.Action]+" "+change.Pipeline, strings.Join(change.Details, "; ")
		details = cmp.Or(details, plainChanges[change.Action])
		if change.Breaking {
			details = "breaking: " + details
		}
		row(w, name, details)
		for _, broken := range change.Breaks {
			row(w, " ", describeBreak(broken))
		}
		if change.Conflict != "" {
			row(w, " ", "conflict: "+change.Conflict)
		}
	}
}

func describeBreak(broken *v1.BrokenPipeline) string {
	if len(broken.Columns) == 0 {
		return "breaks " + broken.Name
	}
	return "breaks " + broken.Name + ": " + strings.Join(broken.Columns, ", ")
}

func countChanges(changes []*v1.ProjectChange) string {
	if len(changes) == 0 {
		return "no changes"
	}
	return plural(len(changes), "change")
}

func describeProject(p *v1.Project) string {
	if p.Revision == 0 {
		return fmt.Sprintf("%s is new in herd %s", p.Name, p.Herd)
	}
	commit := "no git commit"
	if hash, isDirty := strings.CutSuffix(p.Commit, dirtySuffix); isDirty {
		commit = fmt.Sprintf("commit %.12s with uncommitted changes", hash)
	} else if hash != "" {
		commit = fmt.Sprintf("commit %.12s", hash)
	}
	return fmt.Sprintf("%s in herd %s is at revision %d (%s)", p.Name, p.Herd, p.Revision, commit)
}
