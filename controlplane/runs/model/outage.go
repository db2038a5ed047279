package model

import "time"

// Outage says what happens to an attempt when its node and the leader lose contact. With the zero value, the attempt
// is replaced when the node's lease expires.
type Outage struct {
	// Seconds is how long a leader must receive nothing from the node before it replaces the attempt.
	Seconds int64 `json:"seconds"`
	// Fenced means that the node kills the attempt before it can be replaced. Otherwise the node keeps it running.
	Fenced bool `json:"fenced,omitempty"`
}

// Grace returns by how much the timeout exceeds a lease.
func (o Outage) Grace(lease time.Duration) time.Duration {
	return max(0, time.Duration(o.Seconds)*time.Second-lease)
}

// Exclusive reports whether the attempt must be dead before another one starts.
func (o Outage) Exclusive() bool { return o.Fenced || o.Seconds == 0 }
