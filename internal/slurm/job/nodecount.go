package job

import v1 "github.com/runink/runink/api/runink/v1"

// ListsSurplusNodes reports whether --nodelist has more nodes than --nodes or --ntasks allows.
func ListsSurplusNodes(s *v1.JobSpec) bool {
	exceeds := func(limit int32) bool { return limit > 0 && len(s.NodeNames) > int(limit) }
	return exceeds(max(s.Nodes, s.MaxNodes)) || exceeds(s.Tasks)
}

// MinNodes returns the fewest nodes that --nodes and --nodelist allow.
func MinNodes(s *v1.JobSpec) int32 {
	if !ListsSurplusNodes(s) {
		return max(1, s.Nodes, int32(len(s.NodeNames)))
	}
	if s.Nodes == 0 && s.MaxNodes == 0 { // As in Slurm, each task then gets a node.
		return s.Tasks
	}
	return max(1, s.Nodes)
}
