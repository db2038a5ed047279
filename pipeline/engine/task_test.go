package engine

import "testing"

// The processes of a run may belong to two releases, so the numbers of channels are part of their protocol.
func TestChannelNumbers(t *testing.T) {
	seen := map[Channel]bool{}
	for kind := ChannelLeft; kind <= ChannelPieces; kind++ {
		for _, number := range []int{0, 1, 7, 100_000} {
			c := kind.Of(number)
			if c.Kind() != kind || seen[c] || kind <= ChannelEdge && int(c) != 10*number+int(kind) {
				t.Errorf("kind %d of block %d is channel %d, whose kind is %d", kind, number, c, c.Kind())
			}
			seen[c] = true
		}
	}
}
