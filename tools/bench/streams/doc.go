// Package streams implements the streams group, which benchmarks local streaming runs: Nexmark throughput compared
// with Flink, end-to-end latency, and recovery from a checkpoint. Its changes group benchmarks incremental results.
package streams
