package service

import (
	"slices"
)

// chunkSize is the most that one message carries of a stream of bytes.
const chunkSize = 256 << 10

// ChunkWriter cuts writes to the size of a message, and sends each.
type ChunkWriter func([]byte) error

// Write implements io.Writer.
func (send ChunkWriter) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, chunkSize) {
		if err := send(chunk); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}
