// Package simulation runs a whole cluster in one process under virtual time, injects faults, and checks the promises
// of ARCHITECTURE.md.
//
// The control nodes and the agents are the real ones, with TLS, gRPC, Raft, bbolt and the production timeouts. Only
// these parts are replaced:
//   - the network, by package simnet
//   - the disk of the Raft log, by package simdisk
//   - the clock, by testing/synctest
//   - the keeper, whose slices are goroutines that speak the real protocol on real channels
//
// The slices of divided runs also run the real engine and packages tasks and tasknet (tasksprogram_test.go).
//
// A seed determines the faults and the workload, but not the order in which Go runs goroutines. A failure may
// therefore not repeat, so its history and logs are kept in build/simulation.
//
// Virtual time advances only while every goroutine waits on a channel, a sync.Cond or a timer. A sync.Mutex that is
// held during such a wait can stop the simulation. Use package iolock there.
//
// All of the code is in test files, because nothing imports it.
package simulation
