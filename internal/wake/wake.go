// Package wake tells goroutines through a channel that something has changed.
package wake

// Up wakes the one reader of c, which must have a buffer of one. If c is full, a wake-up is already pending.
func Up(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// All wakes everyone who waits on *c, and replaces *c for the next wait. The caller holds the lock that guards *c.
func All(c *chan struct{}) {
	close(*c)
	*c = make(chan struct{})
}
