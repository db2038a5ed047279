// Package health defines what the control plane's health checks and their readers have in common. It does no I/O.
package health

// The severities of a problem.
const (
	Critical = "critical" // something is broken now; `runink doctor` fails
	Warning  = "warning"  // the cluster works, but needs attention
)

// ControlPlane is the name of the checks of the leader and the voters.
const ControlPlane = "control plane"
