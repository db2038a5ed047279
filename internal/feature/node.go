package feature

// The capabilities that an agent can announce. The leader stores each as a label of the node, so that the scheduler
// keeps work away from nodes that lack it.
const (
	NodeHooks        = "runs-hooks"         // runs the hooks of systems
	NodeJobs         = "runs-jobs"          // runs jobs on the host's own directories
	NodeKerberos     = "has-rpc.gssd"       // runs the daemon that NFS needs for Kerberos
	NodePipelineGPUs = "gpus-for-pipelines" // has GPUs, and assigns them to pipelines
	NodePlanVersion6 = "runs-plan-6"        // has been upgraded from the previous release
	NodeRoutableJobs = "runs-routable-jobs" // gives jobs addresses that are reachable from submit hosts
	NodeSystems      = "runs-systems"       // runs jobs on systems (root file systems)
	NodeTLS          = "has-tlshd"          // runs the daemon that NFS needs for TLS
	NodeWorkers      = "runs-workers"       // runs coordinators and workers, and can reach other nodes
)

// The labels that every node has. New work does not ask for them, but stored runs and jobs do, and so does a leader of
// the previous release. Command handlers test them to replay entries about nodes that lacked them.
const (
	NodeLinks        = "runs-links"           // runs slices that share processes, and suspends jobs
	NodeOutages      = "runs-through-outages" // enforces the outage policy of each job
	NodePlanVersion5 = "runs-plan-5"
	NodeStreams      = "runs-streams"
)

// IsNodeFeature reports whether an agent may announce name. Any other label could attract work that operators have
// restricted to other nodes.
func IsNodeFeature(name string) bool {
	switch name {
	case NodeHooks, NodeJobs, NodeKerberos, NodePipelineGPUs, NodePlanVersion6, NodeRoutableJobs, NodeSystems, NodeTLS, NodeWorkers,
		NodeLinks, NodeOutages, NodePlanVersion5, NodeStreams:
		return true
	}
	return false
}
