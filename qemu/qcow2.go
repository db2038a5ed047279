package qemu

import (
	"encoding/binary"
	"os"
)

// writeQCOW2 makes f an empty disk of size bytes (QEMU's docs/interop/qcow2.txt, version 3), so that tests need no qemu-img.
// Its clusters are the header, the table of reference counts, one block of those counts, and the first-level table.
func writeQCOW2(f *os.File, size int64) error {
	const clusterBits, cluster = 16, 1 << 16
	const perEntry = cluster / 8 * cluster // bytes that one entry of the first-level table maps
	entries := (size + perEntry - 1) / perEntry
	clusters := 3 + (entries*8+cluster-1)/cluster
	image, be := make([]byte, clusters*cluster), binary.BigEndian
	copy(image, "QFI\xfb")
	be.PutUint32(image[4:], 3)
	be.PutUint32(image[20:], clusterBits)
	be.PutUint64(image[24:], uint64(size))
	be.PutUint32(image[36:], uint32(entries))
	be.PutUint64(image[40:], 3*cluster)
	be.PutUint64(image[48:], cluster)
	be.PutUint32(image[56:], 1)    // clusters of the table of reference counts
	be.PutUint32(image[96:], 4)    // a count has 2⁴ bits
	be.PutUint32(image[100:], 104) // bytes of this header
	be.PutUint64(image[cluster:], 2*cluster)
	for i := range clusters {
		be.PutUint16(image[2*cluster+2*i:], 1)
	}
	_, err := f.Write(image)
	return err
}
