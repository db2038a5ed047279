package vector

// KeyGroups is the number of parts into which keys are divided between the copies of a step, and in its checkpoints.
const KeyGroups = 1024

// KeyGroup returns the key group of a Hash. Checkpoints store it, so it must never change. The hash is mixed again
// because tables and partitions use its top bits, which would otherwise be alike within one copy.
func KeyGroup(hash uint64) int { return int(fold(hash, hashNull) % KeyGroups) }

// Owner returns which of so many copies has a key group.
func Owner(group, copies int) int { return group * copies / KeyGroups }
