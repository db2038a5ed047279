package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodelist"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

const (
	rebootTimeoutSeconds = 600
	anyTimeLimit         = 366 * 24 * 60 * 60 // the maximum of RolloutLimits.backfill_seconds
)

// lookupNodes returns the nodes of a host list. ALL stands for the workers.
func (c *Command) lookupNodes(ctx context.Context, list string) ([]*v1.Node, error) {
	if strings.EqualFold(list, "all") {
		all, err := v1.NewNodeServiceClient(c.api).List(ctx, &v1.ListNodesRequest{})
		return slices.DeleteFunc(all.GetNodes(), func(n *v1.Node) bool { return n.Role == "control" }), err
	}
	nodes, err := nodelist.Lookup(ctx, c.api, list)
	if errors.Is(err, errs.NotFound) {
		return nil, errs.Wrap("Invalid node name specified", err)
	}
	return nodes, err
}

func nodeNames(nodes []*v1.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

func forEachNode(nodes []*v1.Node, fn func(*v1.Node) (*v1.Node, error)) error {
	_, err := nodelist.Each(nodes, (*v1.Node).GetName, fn)
	return err
}

func (c *Command) updateNodes(ctx context.Context, list string, args []string) error {
	var state, reason, weight string
	var features *[]string
	err := setters{
		"State": func(a assignment) (err error) {
			state, err = parseNodeState(a.value)
			return err
		},
		"Reason": text(&reason),
		"Weight": text(&weight),
		"AvailableFeatures Features": func(a assignment) error {
			features = new(notation.SplitList(a.value))
			return nil
		},
	}.apply(args)
	switch {
	case err != nil:
		return err
	case len(args) == 0:
		return noChanges()
	case reason == "" && (state == "DRAIN" || state == "DOWN"):
		return cmdline.Invalid("You must specify a reason when DOWNING or DRAINING a node. Request denied")
	}
	nodes, err := c.lookupNodes(ctx, list)
	if err != nil {
		return err
	}
	if features != nil || weight != "" {
		if err := c.labelNodes(ctx, nodes, features, weight); err != nil {
			return err
		}
	}
	return c.setNodeState(ctx, nodes, state, reason)
}

func parseNodeState(value string) (string, error) {
	switch state := strings.ToUpper(value); state {
	case "DRAIN", "DOWN":
		return state, nil
	case "RESUME", "UNDRAIN", "IDLE":
		return "RESUME", nil
	}
	return "", errs.E(errs.Invalid, "", "Valid states are: DRAIN DOWN RESUME UNDRAIN IDLE").WithHint("switch machines on and off with `runink node power`")
}

// setNodeState drains or resumes nodes. Without a state, it changes the reason of those that are drained.
func (c *Command) setNodeState(ctx context.Context, nodes []*v1.Node, state, reason string) error {
	client := v1.NewNodeServiceClient(c.api)
	isBusy := func(n *v1.Node) bool { return n.State != "lost" && n.Allocated.GetMilliCpu() > 0 }
	if state == "DOWN" && slices.ContainsFunc(nodes, isBusy) {
		c.Notice("jobs on nodes that still respond keep running; end them with scancel --nodelist, or scontrol requeue")
	}
	if state == "" && reason != "" && slices.ContainsFunc(nodes, func(n *v1.Node) bool { return !n.Cordoned }) {
		c.Notice("only drained nodes have a reason; add State=DRAIN for the others")
	}
	return forEachNode(nodes, func(n *v1.Node) (*v1.Node, error) {
		switch {
		case state == "RESUME":
			return client.Resume(ctx, &v1.ResumeNodeRequest{Name: n.Name})
		case state != "" || reason != "" && n.Cordoned:
			return client.Drain(ctx, &v1.DrainNodeRequest{Name: n.Name, Reason: reason, Down: state == "DOWN" && n.State == "lost"})
		}
		return n, nil
	})
}

// labelNodes replaces the features of nodes unless features is nil, and sets their weight unless it is empty. It keeps
// the labels that have a value, or that put a node in a partition.
func (c *Command) labelNodes(ctx context.Context, nodes []*v1.Node, features *[]string, weight string) error {
	config, err := v1.NewConfigurationServiceClient(c.api).Export(ctx, &v1.ExportConfigurationRequest{Sections: []string{"site.partitions"}})
	if err != nil {
		return err
	}
	selectors := map[string]bool{}
	for _, p := range config.GetSite().GetPartitions() {
		key, _, _ := strings.Cut(p.Selector, "=")
		selectors[key] = true
	}
	set := map[string]string{}
	for _, feature := range *cmp.Or(features, new([]string)) {
		key, value, _ := strings.Cut(feature, "=")
		if !job.IsFeature(key) {
			return cmdline.Invalid("%.80q is not a feature", key).WithHint("set this label with `runink node label`")
		}
		set[key] = cmp.Or(value, "true")
	}
	if weight != "" {
		set[job.WeightLabel] = weight
	}
	return forEachNode(nodes, func(n *v1.Node) (*v1.Node, error) {
		req := &v1.LabelNodeRequest{Name: n.Name, Set: set}
		for key, value := range n.Labels {
			if features != nil && job.IsFeature(key) && (value == "" || value == "true") && !selectors[key] {
				req.Remove = append(req.Remove, key)
			}
		}
		return v1.NewNodeServiceClient(c.api).Label(ctx, req)
	})
}

// reboot starts a rollout that reboots each node when it is idle. Without ASAP, jobs may still start until then.
func (c *Command) reboot(ctx context.Context, args []string) error {
	var lists, assignments []string
	limits := &v1.RolloutLimits{TimeoutSeconds: rebootTimeoutSeconds, BackfillSeconds: anyTimeLimit}
	for _, arg := range args {
		switch {
		case strings.EqualFold(arg, "asap"):
			limits.BackfillSeconds = 0
		case strings.Contains(arg, "="):
			assignments = append(assignments, arg)
		default:
			lists = append(lists, arg)
		}
	}
	var nextState, reason string
	if err := (setters{"NextState": text(&nextState), "Reason": text(&reason)}).apply(assignments); err != nil {
		return err
	}
	if nextState = strings.ToUpper(nextState); !slices.Contains([]string{"", "DOWN", "RESUME"}, nextState) {
		return cmdline.Invalid("Invalid state: %.80s", nextState).WithHint("Valid states: DOWN, RESUME")
	}
	if len(lists) != 1 {
		return cmdline.Invalid("Missing node list. Specify ALL|<NodeList>")
	}
	nodes, err := c.lookupNodes(ctx, lists[0])
	if err != nil {
		return err
	}
	if strings.EqualFold(lists[0], "all") { // Their reboots would end the sessions of users.
		nodes = slices.DeleteFunc(nodes, func(n *v1.Node) bool { return n.Labels["submit-host"] == "true" })
	}
	limits.MaxUnavailable = int32(len(nodes))
	limits.MaxFailures = limits.MaxUnavailable
	_, err = v1.NewRolloutServiceClient(c.api).Start(ctx, &v1.StartRolloutRequest{Nodes: nodeNames(nodes), Limits: limits, Reason: reason})
	if err != nil || nextState == "" {
		return err
	}
	// An operator's drain outlasts the rollout, and the rollout drains a node that is resumed.
	return c.setNodeState(ctx, nodes, strings.Replace(nextState, "DOWN", "DRAIN", 1), cmp.Or(reason, "Reboot requested"))
}

func (c *Command) cancelReboot(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return cmdline.Invalid("Missing node list. Specify ALL|<NodeList>")
	}
	nodes, err := c.lookupNodes(ctx, args[0])
	if err != nil {
		return err
	}
	client := v1.NewRolloutServiceClient(c.api)
	all, err := client.List(ctx, &v1.ListRolloutsRequest{})
	if err != nil {
		return err
	}
	isNamed := map[string]bool{}
	for _, n := range nodes {
		isNamed[n.Name] = true
	}
	for _, r := range all.Rollouts {
		req := &v1.ChangeRolloutRequest{Id: r.Id, Action: "cancel"}
		for _, n := range r.Nodes {
			if isNamed[n.Name] && slices.Contains([]string{"pending", "offline", "draining"}, n.Phase) {
				req.Nodes = append(req.Nodes, n.Name)
			}
		}
		if r.Kind != "reboot" || r.State == "cancelled" || len(req.Nodes) == 0 {
			continue
		}
		if _, err := client.Change(ctx, req); err != nil {
			return err
		}
	}
	return nil
}
