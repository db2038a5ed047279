package grpcedge

import (
	"encoding/binary"
	"math/bits"
)

// Each byte between nodes is encrypted twice, and most bytes of a column of numbers are those of the row before. So a frame
// travels in blocks of words, of which only the byte positions that vary are sent.
//
// A packed frame is packedMark, its length in 4 bytes, its blocks, and the bytes that fill no block. A block is a byte with a
// bit for each position that varies, the first word, and the bytes of each such position. With all bits set, the block
// follows as it is.
const (
	packedMark = 'P' // No frame begins with it.
	blockWords = 64
	blockBytes = 8 * blockWords
	allVary    = 0xff
)

// varying returns the positions at which the words of a block differ, or allVary if they are many.
func varying(block *[blockBytes]byte) (positions byte) {
	first, differ := binary.LittleEndian.Uint64(block[:]), uint64(0)
	for i := 8; i < blockBytes; i += 8 {
		differ |= binary.LittleEndian.Uint64(block[i:]) ^ first
	}
	for at := range 8 {
		if byte(differ>>(8*at)) != 0 {
			positions |= 1 << at
		}
	}
	if bits.OnesCount8(positions) > 5 {
		return allVary
	}
	return positions
}

// pack returns the frame itself if packing would save less than a quarter.
func pack(f []byte) []byte {
	varies := make([]byte, len(f)/blockBytes)
	size := 5 + len(f)%blockBytes
	for i := range varies {
		varies[i] = varying((*[blockBytes]byte)(f[i*blockBytes:]))
		size += 9 + blockWords*bits.OnesCount8(varies[i])
	}
	if size > len(f)/4*3 {
		return f
	}
	out := binary.LittleEndian.AppendUint32(append(make([]byte, 0, size), packedMark), uint32(len(f)))
	for _, positions := range varies {
		block := (*[blockBytes]byte)(f)
		if out, f = append(out, positions), f[blockBytes:]; positions == allVary {
			out = append(out, block[:]...)
			continue
		}
		for out = append(out, block[:8]...); positions != 0; positions &= positions - 1 {
			out = out[:len(out)+blockWords]
			at, to := bits.TrailingZeros8(positions)&7, (*[blockWords]byte)(out[len(out)-blockWords:])
			for i := range to {
				to[i] = block[8*i+at]
			}
		}
	}
	return append(out, f...)
}

// unpack returns the packed frame that a message begins with, and the rest. The frame is nil if it is malformed.
func unpack(msg []byte) (f, rest []byte) {
	if len(msg) < 5 {
		return nil, nil
	}
	size := int(binary.LittleEndian.Uint32(msg[1:]))
	if msg = msg[5:]; size > maxMessage || size/blockBytes*9 > len(msg) {
		return nil, nil
	}
	f = make([]byte, size)
	to := f
	for ; len(to) >= blockBytes; to = to[blockBytes:] {
		block := (*[blockBytes]byte)(to)
		if len(msg) > blockBytes && msg[0] == allVary {
			msg = msg[1+copy(block[:], msg[1:]):]
			continue
		}
		if len(msg) == 0 || len(msg) < 9+blockWords*bits.OnesCount8(msg[0]) {
			return nil, nil
		}
		positions, first := msg[0], binary.LittleEndian.Uint64(msg[1:])
		for i := 0; i < blockBytes; i += 8 {
			binary.LittleEndian.PutUint64(block[i:], first)
		}
		for msg = msg[9:]; positions != 0; positions, msg = positions&(positions-1), msg[blockWords:] {
			at := bits.TrailingZeros8(positions) & 7
			for i, b := range (*[blockWords]byte)(msg) {
				block[8*i+at] = b
			}
		}
	}
	if len(msg) < len(to) {
		return nil, nil
	}
	return f, msg[copy(to, msg):]
}
