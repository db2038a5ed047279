// Package agent implements the node's side of the session with the control plane.
//
// This package owns the session with the leader, the attempts, the network policy and WireGuard peers, and the
// transfer of blobs. An attempt drives one slice from assignment to reported exit, and serves its channel (package
// slicechan). The subpackages own the rest, and none of them imports this package:
//   - workload: the interfaces between an attempt and what it runs
//   - pipeline and job: the workloads for pipeline slices and batch jobs
//   - cache: bundles and input blobs
//   - systems and daemons: root file systems, extensions, and the extensions' daemons
//   - telemetry: logs and metrics
//   - hardware and statedisk: capacity, GPUs, built-in health checks and disk space
//
// The package guarantees the following:
//   - The agent can be killed at any time without affecting slices. The next agent finds them through the keeper,
//     attaches to them, and resumes. Every exit, message and log byte is handled at least once and reported once,
//     because messages carry totals and logs are moved with splice(2).
//   - The node runs exactly the slices in the leader's latest DesiredState. Each state is a complete list rather
//     than a delta, so a lost message is harmless.
//   - Only an acknowledged heartbeat renews the keeper's deadline. The new deadline is t_send + L, where L is the
//     lease duration and t_send is read before the heartbeat is sent.
//   - The agent acknowledges an exit to the keeper only after the leader has recorded it.
//
// The agent never clones, reaps or kills a slice's process (the keeper does), never decides what runs where (the
// scheduler does), and never interprets a slice's data.
package agent
