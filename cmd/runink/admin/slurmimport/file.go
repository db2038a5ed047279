package slurmimport

import (
	"context"
	"fmt"
	"maps"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/slurmconf"
)

// Configuration returns what `runink cluster apply` needs to make the changes of a plan, apart from its usage. It
// includes the cluster's herds and node labels, because a configuration replaces all labels of a node.
func Configuration(ctx context.Context, api *apiclient.Client, plan *slurmconf.Plan) (*v1.Configuration, error) {
	current, err := v1.NewConfigurationServiceClient(api).Export(ctx, &v1.ExportConfigurationRequest{Sections: []string{"herds", "node_labels"}})
	if err != nil {
		return nil, err
	}
	c := &v1.Configuration{Herds: current.Herds, Site: plan.Site}
	for _, name := range plan.Herds {
		c.Herds = append(c.Herds, &v1.Herd{Name: name})
	}
	labels, err := labelsAfter(current.NodeLabels, plan.Labels)
	c.NodeLabels = groupNodes(labels)
	return c, err
}

// labelsAfter returns the labels of each node after the changes.
func labelsAfter(current []*v1.NodeLabels, changes []*v1.LabelNodeRequest) (map[string]map[string]string, error) {
	labels := map[string]map[string]string{}
	add := func(node string, more map[string]string) {
		maps.Copy(mapsx.Inner(labels, node), more)
	}
	for _, group := range current {
		nodes, err := notation.ExpandHosts(group.Nodes)
		if err != nil {
			return nil, err
		}
		for _, node := range nodes {
			add(node, group.Labels)
		}
	}
	for _, change := range changes {
		add(change.Name, change.Set)
		for _, key := range change.Remove {
			delete(labels[change.Name], key)
		}
	}
	return labels, nil
}

// groupNodes returns one entry for each set of nodes with equal labels.
func groupNodes(labels map[string]map[string]string) (groups []*v1.NodeLabels) {
	nodesWith := map[string][]string{}
	for node, value := range mapsx.Sorted(labels) {
		text := fmt.Sprint(value)
		nodesWith[text] = append(nodesWith[text], node)
	}
	for _, nodes := range slices.SortedFunc(maps.Values(nodesWith), slices.Compare) {
		groups = append(groups, &v1.NodeLabels{Nodes: notation.CompressHosts(nodes), Labels: labels[nodes[0]]})
	}
	return groups
}
