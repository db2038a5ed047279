package configuration

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// labelSetting has one record for each node that has labels. A configuration groups the nodes instead.
func labelSetting() setting {
	return setting{
		key: []protoreflect.Name{"nodes"}, read: readLabels, put: putLabels, expand: expandLabels, compact: compactLabels, merge: mergeLabels, items: labelItems,
		remove: func(ctx context.Context, w *workspace, old proto.Message) error {
			return putLabels(ctx, w, old, &v1.NodeLabels{Nodes: old.(*v1.NodeLabels).Nodes})
		},
	}
}

func readLabels(_ context.Context, w *workspace) (records []proto.Message, err error) {
	err = barn.Each(w.draft.View(), model.NodePrefix, func(key string, n model.NodeState) error {
		if len(n.Labels) > 0 {
			records = append(records, &v1.NodeLabels{Nodes: strings.TrimPrefix(key, model.NodePrefix), Labels: n.Labels})
		}
		return nil
	})
	return records, err
}

func putLabels(ctx context.Context, w *workspace, old, record proto.Message) error {
	before, _ := old.(*v1.NodeLabels)
	n := record.(*v1.NodeLabels)
	req := &v1.LabelNodeRequest{Name: n.Nodes, Set: n.Labels}
	for _, key := range slices.Sorted(maps.Keys(before.GetLabels())) {
		if _, kept := n.Labels[key]; !kept {
			req.Remove = append(req.Remove, key)
		}
	}
	return call(ctx, w, v1.NodeServiceServer.Label, req)
}

func mergeLabels(old, record proto.Message) {
	n := record.(*v1.NodeLabels)
	merged := maps.Clone(old.(*v1.NodeLabels).Labels)
	maps.Copy(merged, n.Labels)
	n.Labels = merged
}

func expandLabels(ctx context.Context, w *workspace, groups []entry) (nodes []entry, err error) {
	labelsOf := map[string]map[string]string{}
	for _, e := range groups {
		group := e.record.(*v1.NodeLabels)
		names, err := checkLabelGroup(ctx, w, group)
		if err != nil {
			return nil, locate(err, e.path)
		}
		for _, name := range names {
			if labelsOf[name] == nil {
				labelsOf[name] = map[string]string{}
				nodes = append(nodes, entry{&v1.NodeLabels{Nodes: name, Labels: labelsOf[name]}, e.path})
			}
			for key, value := range mapsx.Sorted(group.Labels) {
				if other, ok := labelsOf[name][key]; ok && other != value {
					return nil, errs.E(errs.Invalid, "", "an earlier entry gives node %s the label %s=%s", name, key, other).
						WithField(e.path + ".labels").WithHint("remove the node from one of the entries")
				}
				labelsOf[name][key] = value
			}
		}
	}
	return nodes, nil
}

// checkLabelGroup returns the names of a group's nodes. It tries the labels on the first node, because an error in
// the merged labels of a node could not be traced to its group.
func checkLabelGroup(ctx context.Context, w *workspace, group *v1.NodeLabels) ([]string, error) {
	names, err := notation.ExpandHosts(group.Nodes)
	if err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithField("nodes").WithHint("use a host list such as n[1-4],gpu[01-08]")
	}
	if len(names) == 0 {
		return nil, require("nodes", "")
	}
	rollback := w.draft.Savepoint()
	defer rollback()
	err = putLabels(ctx, w, nil, &v1.NodeLabels{Nodes: names[0], Labels: group.Labels})
	if errs.KindOf(err) == errs.Invalid {
		return nil, inField(err, "labels")
	}
	return names, err
}

// compactLabels returns one entry for each set of nodes that share a label. A change to one label therefore changes
// few lines of a file.
func compactLabels(records []proto.Message) (groups []proto.Message) {
	type label struct{ key, value string }
	nodesWith := map[label][]string{}
	for _, record := range records {
		n := record.(*v1.NodeLabels)
		for key, value := range n.Labels {
			nodesWith[label{key, value}] = append(nodesWith[label{key, value}], n.Nodes)
		}
	}
	byNodes := map[string]*v1.NodeLabels{}
	for _, l := range slices.SortedFunc(maps.Keys(nodesWith), func(a, b label) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.value, b.value)) }) {
		hosts := notation.CompressHosts(slices.SortedFunc(slices.Values(nodesWith[l]), compareHosts))
		if byNodes[hosts] == nil {
			byNodes[hosts] = &v1.NodeLabels{Nodes: hosts, Labels: map[string]string{}}
			groups = append(groups, byNodes[hosts])
		}
		byNodes[hosts].Labels[l.key] = l.value
	}
	return groups
}

// compareHosts sorts n9 before n10, so that ranges are found.
func compareHosts(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(cmp.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// labelItems returns NODE/LABEL for each label of a group, or nothing if its host list is invalid.
func labelItems(record proto.Message) (items []string) {
	group := record.(*v1.NodeLabels)
	nodes, err := notation.ExpandHosts(group.Nodes)
	if err != nil {
		return nil
	}
	for _, node := range nodes {
		for _, key := range slices.Sorted(maps.Keys(group.Labels)) {
			items = append(items, node+"/"+key)
		}
	}
	return items
}
