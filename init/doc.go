// Package pid1 is the first process of an appliance node.
//
// It manages the machine: mounts, modules, the state disk, the clock, the cgroup hierarchy, and the lifecycle of the
// node's other processes. Those processes run the same binary as PID 1: netd, keeper, join, server, agent and, on a
// control node that boots other machines, netboot. The package guarantees the following:
//
//   - When a boot phase fails, the boot stops, the console shows what failed and what to do, and nothing else is
//     changed.
//   - Every process that exits is reaped, in a single place (reaper.go).
//   - No slice outlives the keeper. When the keeper dies, all processes in /herds are killed before the keeper is
//     restarted. If a pipeline or a fenced job survives, or the keeper reports such a survivor through its exit
//     code (nodecfg.ExitDeadman), the machine reboots immediately. Deadlines also apply while the keeper hangs.
//   - On a shutdown request (the power button, Ctrl-Alt-Del, or a signal from one of the node's processes), all
//     processes stop in order and within a deadline, the state disk is unmounted, and the machine powers off or
//     reboots.
//   - The clock is never earlier than the image's build time, the last saved time or the node's own certificate.
//
// PID 1 parses no network input, creates no keys or certificates, and holds no state that is not also on disk or in
// the kernel. Any panic is recovered and printed, and the machine then reboots.
package pid1
