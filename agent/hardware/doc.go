// Package hardware describes the machine that the agent runs on: its capacity, its GPUs with their use and faults,
// and the built-in health checks.
//
// It guarantees that a GPU keeps its number for as long as any slice holds a GPU. It never assigns a resource to a
// slice (the scheduler does), and never contacts the leader.
package hardware
