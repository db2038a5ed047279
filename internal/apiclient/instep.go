package apiclient

import "time"

// InStep shortens the pause between a node's regular calls by up to an eighth, so that it ends when those of other nodes do.
// Waking up for a call costs an idle leader about as much as answering it.
func InStep(pause time.Duration) time.Duration {
	return pause - time.Duration(time.Now().UnixNano())%max(pause/8, 1)
}
