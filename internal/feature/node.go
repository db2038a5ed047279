package feature

// The features that an agent can announce. The leader stores each as a label of the node, so that the scheduler keeps
// work away from nodes that lack it. Several features of one release may share a name.
const (
	NodeHooks         = "runs-hooks"           // runs the hooks of systems
	NodeHostProfiles  = NodeOutages            // applies the host profiles of partitions
	NodeJobs          = "runs-jobs"            // runs jobs on the host's own directories
	NodeKerberos      = "has-rpc.gssd"         // runs the daemon that NFS needs for Kerberos
	NodeLinks         = "runs-links"           // runs slices that share processes and connections
	NodeOutages       = "runs-through-outages" // enforces the outage policy of each job
	NodePipelineGPUs  = "gpus-for-pipelines"   // has GPUs, and assigns them to pipelines
	NodePlanVersion5  = "runs-plan-5"
	NodePlanVersion6  = "runs-plan-6"
	NodeRoutableJobs  = "runs-routable-jobs" // gives jobs addresses that are reachable from submit hosts
	NodeSiteStorage   = NodeLinks            // see SiteStorage
	NodeSlurmSettings = NodeOutages          // its Slurm commands follow the cluster's release and forwarding
	NodeStreams       = "runs-streams"
	NodeSuspension    = NodeLinks
	NodeSystems       = "runs-systems" // runs jobs on systems (root file systems)
	NodeTLS           = "has-tlshd"    // runs the daemon that NFS needs for TLS
	NodeWorkers       = "runs-workers" // runs coordinators and workers, and can reach other nodes
)

// IsNodeFeature reports whether an agent may announce name. Any other label could attract work that operators have
// restricted to other nodes.
func IsNodeFeature(name string) bool {
	switch name {
	case NodeHooks, NodeJobs, NodeKerberos, NodeLinks, NodeOutages, NodePipelineGPUs, NodePlanVersion5, NodePlanVersion6, NodeRoutableJobs, NodeStreams, NodeSystems, NodeTLS, NodeWorkers:
		return true
	}
	return false
}
