// Package devnode is a node on a developer's machine: the real server, keeper and agent below one
// first process, which does for them what PID 1 does on an appliance.
//
// It promises:
//
//   - The host is not touched. The processes have network, mount, pid, uts and ipc namespaces of
//     their own, may not set the clock, and end with their first process. Of the host they use one
//     TCP port on loopback and, where it may be written, one cgroup.
//   - The node ends when the process that called Start does, however that ends: the first process
//     notices that their pipe is closed.
//   - Nothing is left of it but the files in its folder, and not those either if Config.Discard
//     says so. Process.Stop looks, and lists what is left.
//
// It founds no cluster and types no command; that is for `runink dev`.
//
// The node inherits the listener on the host's loopback. A socket stays in the namespace in which it was made, so the
// two networks need no link.
package devnode
