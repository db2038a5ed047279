package slurm

import "cmp"

// taskCount returns the number of tasks of a step, or 0 if no option gives it.
func taskCount(o *options) int32 {
	tasks, perNode := value(o, "ntasks", parseCount), value(o, "ntasks-per-node", parseCount)
	if value(o, "nodes", parseNodeRange)[0] > 1 || perNode > 0 && tasks > perNode {
		o.fail("nodes", severalNodes())
	}
	return cmp.Or(tasks, perNode)
}

func severalNodes() error {
	return unsupported("jobs on several nodes").WithHint("ask for one node, or split the work into a job array")
}

// parseNode reads a node list that names one node.
func parseNode(text string) (string, error) {
	names, err := expandHosts(text)
	switch {
	case err != nil || len(names) == 0:
		return "", err
	case len(names) > 1:
		return "", severalNodes()
	}
	return names[0], nil
}
