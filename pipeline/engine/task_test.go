package engine

import "testing"

// A worker may get its tasks from a coordinator of release 0.4, which has ten kinds of channel.
func TestChannelNumbersOfTheRelease(t *testing.T) {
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
