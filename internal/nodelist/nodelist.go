// Package nodelist runs a command for each node of a Slurm host list, such as n[3-4],gpu[01-08].
package nodelist

import (
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// maxConcurrent limits the calls in progress. Concurrent changes share the writes to the log.
const maxConcurrent = 32

// IsList reports whether text has the syntax of a list, even if it names only one node.
func IsList(text string) bool { return strings.ContainsAny(text, "[, ") }

// Expand returns the names in host lists, each once.
//
// Errors: Invalid, also for a list without names.
func Expand(lists ...string) (names []string, err error) {
	const hint = "use a name, or a host list such as 'n[3-4],gpu[01-08]'"
	seen := map[string]bool{}
	for _, list := range lists {
		hosts, err := notation.ExpandHosts(list)
		if err != nil {
			return nil, errs.E(errs.Invalid, "", "%.80q is not a list of nodes: %v", list, err).WithHint(hint)
		}
		if len(hosts) == 0 {
			return nil, errs.E(errs.Invalid, "", "%q names no node", list).WithHint(hint)
		}
		for _, host := range hosts {
			if !seen[host] {
				seen[host] = true
				names = append(names, host)
			}
		}
	}
	return names, nil
}

// Lookup returns the nodes in a host list.
//
// Errors: Invalid; NotFound, with all unknown names.
func Lookup(ctx context.Context, api grpc.ClientConnInterface, list string) ([]*v1.Node, error) {
	names, err := Expand(list)
	if err != nil {
		return nil, err
	}
	client := v1.NewNodeServiceClient(api)
	if len(names) == 1 {
		n, err := client.Get(ctx, &v1.GetNodeRequest{Name: names[0]})
		return []*v1.Node{n}, err
	}
	all, err := client.List(ctx, &v1.ListNodesRequest{})
	if err != nil {
		return nil, err
	}
	byName := map[string]*v1.Node{}
	for _, n := range all.Nodes {
		byName[n.Name] = n
	}
	var nodes []*v1.Node
	for _, name := range names {
		nodes = append(nodes, byName[name])
	}
	if unknown := slices.DeleteFunc(names, func(name string) bool { return byName[name] != nil }); len(unknown) > 0 {
		return nil, errs.E(errs.NotFound, "select nodes", "not found: %.400s", notation.CompressHosts(unknown)).
			WithHint("list the nodes with `runink node list`; nothing was changed")
	}
	return nodes, nil
}

// Each calls fn concurrently for each node, and returns the results of the calls that succeeded, in order. Nodes that
// fail for the same reason share one error.
func Each[N, R any](nodes []N, name func(N) string, fn func(N) (R, error)) (results []R, err error) {
	all, failures := make([]R, len(nodes)), make([]error, len(nodes))
	var g errgroup.Group
	g.SetLimit(maxConcurrent)
	for i, n := range nodes {
		g.Go(func() error {
			all[i], failures[i] = fn(n)
			return failures[i]
		})
	}
	if err := g.Wait(); err == nil {
		return all, nil
	} else if len(nodes) == 1 {
		return nil, err
	}
	var distinct []error
	failed := map[string][]string{}
	for i, failure := range failures {
		if failure == nil {
			results = append(results, all[i])
			continue
		}
		if failed[failure.Error()] == nil {
			distinct = append(distinct, failure)
		}
		failed[failure.Error()] = append(failed[failure.Error()], name(nodes[i]))
	}
	for _, failure := range distinct {
		err = errors.Join(err, errs.Wrap(notation.CompressHosts(failed[failure.Error()]), failure))
	}
	return results, err
}
