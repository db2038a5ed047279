// Package keeper implements the keeper, the small process that owns a node's slices, and its client.
//
// The keeper is the only process that clones, waits for and kills slices. It is separate from the agent, so that the
// agent can crash or restart without affecting slices. The keeper holds the log pipes and slice channels open, hands
// copies and pidfds to the current agent, and remembers every exit until an agent acknowledges it. If the keeper
// itself dies, its slices die too. The next keeper finds their records in Config.StateDir and reports them as lost.
//
// # Invariants
//
//   - A launch is idempotent by ID. An agent that lost a reply, or restarted, simply launches again. The slice
//     enters the table before its sandbox is built, so a concurrent launch with the same ID waits for the first
//     launch instead of starting a second process.
//   - At most one epoch of a slice runs on the node. A new epoch is rejected while another epoch is running. A
//     delayed request cannot revive an old epoch either, because the keeper remembers each slice's lowest valid
//     epoch.
//   - No slice starts without a lease. The agent extends the lease, on CLOCK_BOOTTIME, after each acknowledged
//     heartbeat. When it ends, the deadman freezes or kills each slice as LaunchSpec.Fence requires. If such a slice is
//     neither frozen nor dead Config.FenceGrace later, the keeper exits with ExitFenced and the machine is rebooted.
//   - An exit is reported until it is acknowledged. The slice's record is written before the bundle runs, so the
//     record exists even if the keeper dies during the launch.
//   - A uid is reused only after the previous slice's cgroup and network have been removed. If that cleanup fails,
//     the slice stays in the table and keeps its uid.
//
// The keeper never uses the network, never reads a file that a slice wrote, and makes no decisions about runs.
package keeper
