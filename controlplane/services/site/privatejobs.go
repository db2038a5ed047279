package site

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

const userPrincipalPrefix = "unix:"

// PrincipalOf returns the principal that owns the runs of a user's jobs.
func PrincipalOf(user string) string { return userPrincipalPrefix + user }

// JobViewer decides whose jobs a caller sees in its herds. The zero value sees all.
type JobViewer struct {
	Private bool     // the site's jobs are private
	User    string   // whose jobs the caller always sees
	AdminOf []string // the herds in which the caller sees all jobs
}

// JobViewerOf returns the viewer for a caller of the API.
func JobViewerOf(r barn.Reader, c service.Caller) (JobViewer, error) {
	if c.IsOperator() {
		return JobViewer{}, nil
	}
	settings, err := SlurmSettings(r)
	if err != nil || !settings.GetJobs().GetPrivateJobs() {
		return JobViewer{}, err
	}
	u, err := UserOfLogin(r, c.String())
	if err != nil && !errors.Is(err, errs.NotFound) {
		return JobViewer{}, err
	}
	adminOf := slices.DeleteFunc(c.Herds(), func(herd string) bool {
		return c.Role != service.Admin || c.User != nil && c.User.Roles[herd] != service.Admin
	})
	// Without a user, the caller's pipelines have its own name.
	return JobViewer{Private: true, User: cmp.Or(u.GetName(), c.String()), AdminOf: adminOf}, nil
}

// SeesAll reports whether the viewer sees all jobs of a herd.
func (w JobViewer) SeesAll(herd string) bool { return !w.Private || slices.Contains(w.AdminOf, herd) }

// SeesJobsOf reports whether the viewer sees a user's jobs in a herd.
func (w JobViewer) SeesJobsOf(herd, user string) bool { return w.SeesAll(herd) || user == w.User }

// SeesRunsOfJobs is like SeesJobsOf, for the principal that owns the jobs' runs.
func (w JobViewer) SeesRunsOfJobs(herd, owner string) bool {
	return w.SeesJobsOf(herd, strings.TrimPrefix(owner, userPrincipalPrefix))
}
