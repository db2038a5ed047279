// Package nodeclock is what the processes of an appliance agree on about its clock.
//
// It promises that the time on the state disk (Files.Saved) has certainly passed: it is taken
// from a clock that somebody has confirmed, or counted on from the last such time. A clock is not
// set back beyond it, unless a source insists. By it alone a node judges whether a certificate has
// ended: a node whose clock is wrong goes on to know its cluster.
//
// It decides nothing about when the clock is corrected: that is netd's, which keeps it, and of
// those who found or join a cluster, before there is anything to keep. Leases are no business of
// it either: they depend on clocks that nobody sets.
//
// The price is that the end of a certificate takes effect up to ten minutes late.
package nodeclock
