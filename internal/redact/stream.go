package redact

// Stream removes secrets from text that arrives in chunks. The result does not depend on where the chunks end. A Stream holds
// back less than the length of the longest secret, and only while the text ends like the start of one.
type Stream struct {
	Secrets *Secrets

	pending  []byte
	known    int  // the first bytes of pending that belong to a secret which began before them
	inSecret bool // the last result ended with a Placeholder
}

// Next returns the text that can be released after chunk.
func (s *Stream) Next(chunk []byte) []byte {
	s.pending = append(s.pending, chunk...)
	return s.release(s.Secrets.settled(s.pending))
}

// End returns the text that was held back.
func (s *Stream) End() []byte { return s.release(len(s.pending)) }

func (s *Stream) release(length int) []byte {
	isSecret := s.Secrets.cover(s.pending)
	for i := range s.known {
		isSecret[i] = true
	}
	clean := make([]byte, 0, length)
	for i, b := range s.pending[:length] {
		if !isSecret[i] {
			clean = append(clean, b)
		} else if !s.inSecret {
			clean = append(clean, Placeholder...)
		}
		s.inSecret = isSecret[i]
	}
	s.pending = append(s.pending[:0], s.pending[length:]...)
	s.known = 0
	for s.known < len(s.pending) && isSecret[length+s.known] {
		s.known++
	}
	return clean
}
