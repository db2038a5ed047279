package main

import (
	"cmp"
	"io"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/nodelist"
)

// changeNodes calls change for each node of a host list, and prints the results. It changes nothing if a node is unknown.
func changeNodes(c *clusterCmd, list string, change func(name string) (*v1.Node, error)) error {
	nodes, err := nodelist.Lookup(c.Context(), c.Client, list)
	if err != nil {
		return err
	}
	nodes, err = nodelist.Each(nodes, (*v1.Node).GetName, func(n *v1.Node) (*v1.Node, error) { return change(n.Name) })
	if len(nodes) == 0 {
		return err
	}
	return cmp.Or(emitNodes(c, list, nodes), err)
}

// askNodes calls ask for a single node, or for each node of a host list if all of them are known. It then passes the
// answers to show, in the order of the nodes.
func askNodes[R any](c *clusterCmd, list string, ask func(node string) (R, error), show func(node string, answer R) error) error {
	nodes := []*v1.Node{{Name: list}}
	if nodelist.IsList(list) {
		var err error
		if nodes, err = nodelist.Lookup(c.Context(), c.Client, list); err != nil {
			return err
		}
	}
	type answer struct {
		node  string
		value R
	}
	answers, askErr := nodelist.Each(nodes, (*v1.Node).GetName, func(n *v1.Node) (answer, error) {
		value, err := ask(n.Name)
		return answer{n.Name, value}, err
	})
	for _, a := range answers {
		if err := show(a.node, a.value); err != nil {
			return err
		}
	}
	return askErr
}

// emitNodes prints the details of a node that was named alone, and a table for a host list.
func emitNodes(c command, list string, nodes []*v1.Node) error {
	if !nodelist.IsList(list) {
		return emitNode(c, nodes[0])
	}
	return emit(c, &v1.ListNodesResponse{Nodes: nodes}, func(w io.Writer) { printNodeTable(w, nodes) })
}

// eachBMC calls fn for each node of a host list. It calls nothing if a node has no BMC. The nodes need not have joined.
func eachBMC[R any](c *clusterCmd, list string, fn func(node string) (R, error)) ([]R, error) {
	names, err := nodelist.Expand(list)
	if err != nil {
		return nil, err
	}
	if len(names) > 1 {
		if _, err := powerOf(c, names); err != nil {
			return nil, err
		}
	}
	return nodelist.Each(names, sameName, fn)
}

// powerOf asks the BMCs of nodes for their state.
func powerOf(c *clusterCmd, names []string) ([]*v1.Power, error) {
	return nodelist.Each(names, sameName, func(name string) (*v1.Power, error) {
		resp, err := v1.NewPowerServiceClient(c).List(c.Context(), &v1.ListPowerRequest{Node: name})
		if err != nil {
			return nil, err
		}
		return resp.Nodes[0], nil
	})
}

func sameName(name string) string { return name }
