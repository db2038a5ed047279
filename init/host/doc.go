// Package host turns an ordinary Linux host under systemd into a node, and performs the tasks that PID 1 performs on
// an appliance.
//
// It contains the systemd units (keeper, agent, watchdog and their systemd slice), the code that installs and
// removes them, and the checks for guarantees that a host cannot enforce. The package guarantees the following:
//
//   - A host that cannot provide a node's guarantees is rejected before anything on it is changed. If a host
//     enforces a guarantee only partially, the node keeps reporting that until it is fixed.
//   - Install and Remove are idempotent and report what they changed.
//
// The package does not configure the network or the clock, load modules or arm a hardware watchdog. The host's own
// services do that. The package also never starts a slice or evaluates a slice's result.
//
// After an upgrade, the host itself decides whether to keep the new binaries or roll back. It cannot wait for the
// control plane to decide, because faulty binaries may be unable to reach the control plane.
package host
