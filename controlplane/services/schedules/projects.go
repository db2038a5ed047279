package schedules

import (
	"strconv"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// A project is the schedules that have its name in Definition.Project, and a record of its last apply. A pipeline without times,
// tables or partitions is a schedule too, which never becomes due. The cluster thereby knows what it reads and writes.

const projects barn.Table[projectRecord] = "/project/"

type projectRecord struct {
	Herd     string    `json:"herd"`
	Name     string    `json:"name"`
	Revision int64     `json:"revision"`
	Commit   string    `json:"commit,omitempty"`
	By       string    `json:"by"`
	Applied  time.Time `json:"applied"`
	Account  string    `json:"account,omitempty"`
	Paused   bool      `json:"paused,omitempty"`
}

// readProject returns a record with revision 0 if the herd does not have the project.
func readProject(r barn.Reader, herd, name string) (projectRecord, error) {
	p, _, err := projects.Get(r, herd+"/"+name)
	p.Herd, p.Name = herd, name
	return p, err
}

func (p *projectRecord) message() *apiv1.Project {
	return &apiv1.Project{Herd: p.Herd, Name: p.Name, Revision: p.Revision, Commit: p.Commit, AppliedBy: p.By, Applied: apiclient.Timestamp(p.Applied)}
}

const opApply = "apply project"

func (p *projectRecord) checkRevision(expected int64) error {
	if p.Revision == expected {
		return nil
	}
	hint := "nothing was changed; review `runink plan`, and apply again"
	if p.Revision == 0 {
		return errs.E(errs.Conflict, opApply, "herd %s has no project %s, so it is not at revision %d", p.Herd, p.Name, expected).WithHint("%s", hint)
	}
	return errs.E(errs.Conflict, opApply, "project %s is at revision %d, not %d; %s applied it at %s", p.Name, p.Revision, expected, p.By, p.Applied.UTC().Format(time.RFC3339)).
		WithHint("%s", hint)
}

// applyPayload is the payload of CmdApply. It omits the schedules that stay as they are.
type applyPayload struct {
	// Project has the revision that the changes are relative to.
	Project projectRecord     `json:"project"`
	Owner   Owner             `json:"owner"`
	Put     []appliedSchedule `json:"put,omitempty"`
	Remove  []string          `json:"remove,omitempty"`
}

type appliedSchedule struct {
	Definition
	Paused bool `json:"paused,omitempty"`
	// Marks apply to the rows that the pipeline's tables already have, because its next run may be far off.
	Marks []tableMarks `json:"marks,omitempty"`
}

type tableMarks struct {
	Table   string       `json:"table"`
	Columns []plan.Field `json:"columns"`
}

// apply looks for cycles only in the final state, because two pipelines may have swapped their order.
func (h Hooks) apply(tx *barn.Tx, m barn.Meta, p applyPayload) (projectRecord, error) {
	next := p.Project
	tx.Audit(map[string]string{"project": next.Name, "herd": next.Herd, "commit": next.Commit, "put": strconv.Itoa(len(p.Put)), "removed": strconv.Itoa(len(p.Remove))})
	if err := h.checkHerd(tx, opApply, next.Herd); err != nil {
		return next, err
	}
	current, err := readProject(tx, next.Herd, next.Name)
	if err != nil {
		return next, err
	}
	if err := current.checkRevision(next.Revision); err != nil {
		return next, err
	}
	for _, name := range p.Remove {
		if _, err := deleteSchedule(tx, next.Herd, name); err != nil {
			return next, err
		}
	}
	var added []*Schedule
	for _, a := range p.Put {
		s := &Schedule{Definition: a.Definition, Owner: p.Owner, Added: m.Time, Changed: m.Time, Paused: a.Paused}
		if err := replaceSchedule(tx, m, s); err != nil {
			return next, err
		}
		added = append(added, s)
		for _, marks := range a.Marks {
			if err := metastore.AddMarks(tx, metastore.Name{Herd: s.Herd, Table: marks.Table}, marks.Columns); err != nil {
				return next, err
			}
		}
	}
	if err := checkTriggers(tx, opApply, next.Herd, added...); err != nil {
		return next, err
	}
	next.Revision++
	next.By, next.Applied = m.Principal, m.Time
	return next, projects.Put(tx, next.Herd+"/"+next.Name, next)
}

// deleteProjects is called when a herd is deleted, which has no schedules then.
func deleteProjects(tx *barn.Tx, _ barn.Meta, herd string) error {
	projects.DeleteAll(tx, herd+"/")
	return nil
}
