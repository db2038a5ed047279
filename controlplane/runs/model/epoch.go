package model

// epochRange is the number of epochs that a recovery skips, because the lost control nodes may have used some of them.
const epochRange = 1_000_000

// AttemptOf returns which attempt has the given epoch, counting from 1.
func AttemptOf(epoch uint64) uint64 { return epoch % epochRange }

// SkipEpochs makes the run's future attempts use a new range of epochs.
func (s *State) SkipEpochs() {
	for _, r := range s.Regions {
		s.EpochBase = max(s.EpochBase, r.Epoch)
	}
	s.EpochBase += epochRange - s.EpochBase%epochRange
}

// EpochAfter returns the epoch of the attempt that follows the given one. 0 stands for no attempt.
func (s *State) EpochAfter(epoch uint64) uint64 { return max(epoch, s.EpochBase+AttemptOf(epoch)) + 1 }
