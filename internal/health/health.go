// Package health defines what the control plane's health checks and their readers have in common. It does no I/O.
package health

// The severities of a problem.
const (
	Critical = "critical" // something is broken now; `runink doctor` fails
	Warning  = "warning"  // the cluster works, but needs attention
)

// The names of the checks that several packages know.
const (
	ControlPlane = "control plane" // the leader and the voters
	Nodes        = "nodes"
	Duties       = "node duties" // auxiliary functions, such as network boot
	Clocks       = "clocks of the nodes"
	Disks        = "disks"
)
