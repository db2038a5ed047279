// Package doctor checks whether this machine, or a node of the cluster, meets Runink's requirements.
//
// A failed check is a finding with a reason and, where one is known, a next step; it is not an error. The checks
// never repair or configure anything.
package doctor

import (
	"context"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
)

// Check results. They appear in the JSON output. Lacking means that the check failed.
const (
	OK          = "ok"
	Lacking     = "lacking"
	Warning     = "warning"      // the cluster works, but needs attention
	NotEnforced = "not enforced" // an optional feature is off
	Unknown     = "cannot tell"
)

// Finding is the result of one doctor check.
type Finding struct {
	Group    string `json:"for"` // check group
	Name     string `json:"check"`
	Result   string `json:"result"`
	Reason   string `json:"why"`
	NextStep string `json:"next,omitempty"` // suggested next step if the result is not ok

	Node    string `json:"node,omitempty"`
	Subject string `json:"subject,omitempty"`
	Command string `json:"command,omitempty"` // the command in NextStep that repairs the problem
}

func findingFromProblem(p *v1.HealthProblem) Finding {
	f := Finding{Name: p.Check, Result: Lacking, Reason: p.Reason, NextStep: health.NextStep(p), Node: p.Node, Subject: p.Subject, Command: p.Command}
	if p.Severity == health.Warning {
		f.Result = Warning
	}
	return f
}

// findingFromError returns a failed finding for err. If err is nil, it returns a passed finding with okReason.
func findingFromError(name, okReason string, err error) Finding {
	if err == nil {
		return Finding{Name: name, Result: OK, Reason: okReason}
	}
	return Finding{Name: name, Result: Lacking, Reason: err.Error(), NextStep: errs.HintOf(err)}
}

// Client holds the connection settings for the checks in the "cluster" group.
type Client struct {
	Context string // empty means the current context
	Dial    func(cfg *clientconfig.Config, name string, cc *clientconfig.Context) (*apiclient.Client, error)
}

// group is a named group of checks and the function that runs them.
type group struct {
	name string
	run  func(ctx context.Context) []Finding
}

func groups(client Client) []group {
	return []group{
		{"node", checkNode},
		{"pipelines", checkPipelines},
		{"machines", checkMachines},
		{"cluster", client.checkCluster},
	}
}

// Groups returns the names of the groups of checks, in the order in which Local runs them.
func Groups() []string {
	var names []string
	for _, g := range groups(Client{}) {
		names = append(names, g.name)
	}
	return names
}

// Local checks this machine. It runs the groups in groupNames, or all groups if groupNames is empty.
func Local(ctx context.Context, groupNames []string, client Client) []Finding {
	var all []Finding
	for _, g := range groups(client) {
		if len(groupNames) > 0 && !slices.Contains(groupNames, g.name) {
			continue
		}
		for _, f := range g.run(ctx) {
			f.Group = g.name
			all = append(all, f)
		}
	}
	return all
}
