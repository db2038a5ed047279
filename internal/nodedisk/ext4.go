package nodedisk

import (
	"encoding/binary"
	"io"
	"os"

	"github.com/diskfs/go-diskfs/backend/file"
	"github.com/diskfs/go-diskfs/filesystem/ext4"

	"github.com/runink/runink/internal/errs"
)

const (
	// maxGroups is how many block groups go-diskfs can write: it computes their checksums from 16 bits of their numbers.
	maxGroups = 1 << 16
	// maxInodes bounds the inode tables of a large disk to 8 GiB.
	maxInodes = 32 << 20

	featureMetaGroups, feature64Bit = 0x10, 0x80 // in s_feature_incompat
)

// MakeExt4 writes an empty ext4 file system of size bytes, for a machine that has no mke2fs. It adds to p what Linux needs
// of a file system that go-diskfs has made. Errors: Exhausted above 8 TiB.
func MakeExt4(dev *os.File, size int64, p ext4.Params) error { return makeExt4(dev, size, size, p) }

// MakeGrowingExt4 is MakeExt4 for a disk of any size, in little time. Of a disk above 8 GiB it leaves up to 8 GiB at the end,
// over which the caller has the kernel extend the mounted file system.
func MakeGrowingExt4(dev *os.File, size int64, p ext4.Params) error {
	if size <= metaGroupBytes {
		return MakeExt4(dev, size, p)
	}
	p.SectorsPerBlock = largeBlock / Sector
	if err := makeExt4(dev, metaGroupBytes, size, p); err != nil {
		return err
	}
	// The last group must have a bitmap, so the kernel gets at least that one.
	if count := (size - groupBlocks*largeBlock) / metaGroupBytes; count > 1 {
		return extendExt4(dev, count)
	}
	return nil
}

func makeExt4(dev *os.File, size, finalSize int64, p ext4.Params) error {
	const sector = 512
	block := int64(p.SectorsPerBlock) * sector
	if block == 0 { // as go-diskfs chooses
		if block = 4096; size < 512<<20 {
			block = 1024
		}
	}
	if groups(size, block) > maxGroups {
		return errs.E(errs.Exhausted, "make ext4", "without mke2fs a file system has at most %d GiB, not %d", maxGroups*8*block*block>>30, size>>30).
			WithHint("ask for less")
	}
	p.InodeCount, p.Checksum = uint32(inodesPerGroup(finalSize, block)*groups(size, block)), true
	// Linux refuses the room that go-diskfs keeps for a larger file system; without it, it finds its own (meta_bg).
	p.Features = append(p.Features, ext4.WithFeatureMetadataChecksums(true), ext4.WithFeatureReservedGDTBlocksForExpansion(false))
	_, err := ext4.Create(file.New(dev, false), size, 0, sector, &p)
	return err
}

// groups counts block groups, each of which has one block of bitmap.
func groups(size, block int64) int64 { return (size/block + 8*block - 1) / (8 * block) }

// inodesPerGroup gives an inode to each 64 KiB up to maxInodes, and fills whole blocks. go-diskfs rounds to eight, and a block
// of 4 KiB holds sixteen. Linux takes a table that ends in half a block for damage, seconds after the mount, and the file
// system is read-only from then on. e2fsck sees nothing wrong with it.
func inodesPerGroup(size, block int64) int64 {
	const perBlock, ratio = 16, 65536
	return (min(size/ratio, maxInodes)/groups(size, block) + perBlock) / perBlock * perBlock
}

// Ext4 is what a superblock says (Linux, Documentation/filesystems/ext4/super.rst).
type Ext4 struct {
	Blocks, BlockSize int64
	mounts            uint16
	extended          bool // it has meta groups, which go-diskfs does not write
}

// ReadExt4 reads the superblock of a device that is known to hold ext4.
func ReadExt4(dev io.ReaderAt) (Ext4, error) {
	super := make([]byte, 1024)
	if _, err := dev.ReadAt(super, 1024); err != nil {
		return Ext4{}, err
	}
	le := binary.LittleEndian
	e := Ext4{Blocks: int64(le.Uint32(super[0x4:])), BlockSize: 1024 << min(le.Uint32(super[0x18:]), 6), mounts: le.Uint16(super[0x34:])}
	features := le.Uint32(super[0x60:])
	if e.extended = features&featureMetaGroups != 0; features&feature64Bit != 0 {
		e.Blocks |= int64(le.Uint32(super[0x150:])) << 32
	}
	return e, nil
}

// NeverMountable recognizes the file system that releases up to aeef829d made on a disk of more than 8 TiB. Linux refuses its
// checksums, so it holds no data.
func (e Ext4) NeverMountable() bool {
	return e.mounts == 0 && !e.extended && groups(e.Blocks*e.BlockSize, e.BlockSize) > maxGroups
}
