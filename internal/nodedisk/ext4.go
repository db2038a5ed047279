package nodedisk

import (
	"os"

	"github.com/diskfs/go-diskfs/backend/file"
	"github.com/diskfs/go-diskfs/filesystem/ext4"
)

// MakeExt4 writes an empty ext4 file system of size bytes, for a machine that has no mke2fs. It adds to p what Linux needs
// of a file system that go-diskfs has made.
func MakeExt4(dev *os.File, size int64, p ext4.Params) error {
	const sector = 512
	block := int64(p.SectorsPerBlock) * sector
	if block == 0 { // as go-diskfs chooses
		if block = 4096; size < 512<<20 {
			block = 1024
		}
	}
	p.InodeCount, p.Checksum = inodes(size, block), true
	// Linux refuses the room that go-diskfs keeps for a larger file system; without it, it finds its own (meta_bg).
	p.Features = append(p.Features, ext4.WithFeatureMetadataChecksums(true), ext4.WithFeatureReservedGDTBlocksForExpansion(false))
	_, err := ext4.Create(file.New(dev, false), size, 0, sector, &p)
	return err
}

// inodes returns one for each 64 KiB, and as many in each group as fill whole blocks. go-diskfs rounds to eight, and a block
// of 4 KiB holds sixteen. Linux takes a table that ends in half a block for damage, seconds after the mount, and the file
// system is read-only from then on. e2fsck sees nothing wrong with it.
func inodes(size, block int64) uint32 {
	groups := (size/block + 8*block - 1) / (8 * block) // a group has one block of bitmap
	const perBlock, ratio = 16, 65536
	each := (size/ratio/groups + perBlock) / perBlock * perBlock
	return uint32(min(each*groups, 1<<32-1))
}
