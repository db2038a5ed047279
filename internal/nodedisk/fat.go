package nodedisk

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// fat changes files of a FAT32 (Microsoft's fatgen103) so that a power cut does no harm. It takes short names only.
//
// A file appears or goes by the write of one sector, its folder's. A cluster is free if no entry leads to it, whatever the
// table says. Linux's driver was rejected: it orders no writes, and a cut loses the clusters of a whole image until a
// checker runs, which a node does not have.
type fat struct {
	dev          Disk
	table        []uint32
	tableAt      []int64 // of each copy, in bytes
	infoAt       int64
	dataAt, unit int64 // the first cluster, and the size of one
	root         uint32
}

const (
	opFAT        = "use the EFI system partition"
	firstCluster = 2
	clusterMask  = 0x0fffffff // also the end of a chain
	deleted      = 0xe5
	attrLabel    = 0x08
	attrLongName = 0x0f
	attrFolder   = 0x10
)

// dirent is an entry of a folder, as it is on the disk.
type dirent struct {
	Name       [11]byte
	Attributes byte
	_          [8]byte
	High       uint16
	Time, Date uint16
	Low        uint16
	Size       uint32
}

const direntBytes = 32

// placed is an entry with its place on the partition.
type placed struct {
	dirent
	at int64
}

func (d dirent) cluster() uint32 { return uint32(d.High)<<16 | uint32(d.Low) }
func (d dirent) free() bool      { return d.Name[0] == 0 || d.Name[0] == deleted }

// owns reports whether the entry is a file or a folder below its own.
func (d dirent) owns() bool { return !d.free() && d.Name[0] != '.' && d.Attributes&attrLabel == 0 }

func shortName(file string) [11]byte {
	base, extension, _ := strings.Cut(strings.ToUpper(path.Base(file)), ".")
	return [11]byte(fmt.Appendf(nil, "%-8s%-3s", base, extension))
}

func damagedFAT(what string) error {
	return errs.E(errs.Corrupt, opFAT, "it is damaged: %s", what).WithHint("install the node again")
}

func openFAT(dev Disk) (*fat, error) {
	b, le := make([]byte, Sector), binary.LittleEndian
	if _, err := dev.ReadAt(b, 0); err != nil {
		return nil, err
	}
	f := &fat{dev: dev, unit: int64(b[13]) * Sector, root: le.Uint32(b[44:]), infoAt: int64(le.Uint16(b[48:])) * Sector}
	size, tableBytes := int64(le.Uint32(b[32:]))*Sector, int64(le.Uint32(b[36:]))*Sector
	f.dataAt = int64(le.Uint16(b[14:])) * Sector
	for range b[16] {
		f.tableAt = append(f.tableAt, f.dataAt)
		f.dataAt += tableBytes
	}
	if string(b[82:87]) != "FAT32" || le.Uint16(b[11:]) != Sector || f.unit == 0 || len(f.tableAt) == 0 || tableBytes == 0 ||
		f.dataAt >= size || size > ESPSectors*Sector {
		return nil, damagedFAT("it has no FAT32")
	}
	f.table = make([]uint32, min(tableBytes/4, firstCluster+(size-f.dataAt)/f.unit))
	raw := make([]byte, 4*len(f.table))
	if _, err := dev.ReadAt(raw, f.tableAt[0]); err != nil {
		return nil, err
	}
	_, err := binary.Decode(raw, le, f.table)
	return f, err
}

func (f *fat) offset(cluster uint32) int64 { return f.dataAt + int64(cluster-firstCluster)*f.unit }

// chain returns the clusters of a file.
func (f *fat) chain(first uint32) (clusters []uint32, err error) {
	for c := first; c != 0 && c < clusterMask-7; c = f.table[c] & clusterMask {
		if c < firstCluster || int(c) >= len(f.table) || len(clusters) == len(f.table) {
			return nil, damagedFAT("a file has no end")
		}
		clusters = append(clusters, c)
	}
	return clusters, nil
}

// transfer reads or writes data in clusters, with one call for each run of neighbours.
func (f *fat) transfer(do func([]byte, int64) (int, error), clusters []uint32, data []byte) error {
	for len(data) > 0 {
		n := 1
		for n < len(clusters) && clusters[n] == clusters[n-1]+1 {
			n++
		}
		size := min(n*int(f.unit), len(data))
		if _, err := do(data[:size], f.offset(clusters[0])); err != nil {
			return err
		}
		clusters, data = clusters[n:], data[size:]
	}
	return nil
}

// list returns the entries of a folder, up to the first that was never used.
func (f *fat) list(folder uint32) (list []placed, err error) {
	clusters, err := f.chain(folder)
	if err != nil {
		return nil, err
	}
	raw := make([]byte, f.unit)
	for _, c := range clusters {
		if _, err := f.dev.ReadAt(raw, f.offset(c)); err != nil {
			return nil, err
		}
		for i := int64(0); i < f.unit; i += direntBytes {
			e := placed{at: f.offset(c) + i}
			if _, err := binary.Decode(raw[i:], binary.LittleEndian, &e.dirent); err != nil {
				return nil, err
			}
			if list = append(list, e); e.Name[0] == 0 {
				return list, nil
			}
		}
	}
	return list, nil
}

// lookup returns the entries of a file's folder, and the file's index among them, or -1.
func (f *fat) lookup(file string) ([]placed, int, error) {
	folder := f.root
	if dir := path.Dir(file); dir != "." {
		e, err := f.find(dir)
		if err != nil {
			return nil, -1, err
		}
		folder = e.cluster()
	}
	list, err := f.list(folder)
	return list, slices.IndexFunc(list, func(e placed) bool { return e.owns() && e.Name == shortName(file) }), err
}

func (f *fat) find(file string) (placed, error) {
	list, i, err := f.lookup(file)
	if err != nil {
		return placed{}, err
	}
	if i < 0 {
		return placed{}, errs.E(errs.NotFound, opFAT, "it has no %s", file)
	}
	return list[i], nil
}

// read returns the first limit bytes of a file. Errors: NotFound.
func (f *fat) read(file string, limit int) ([]byte, error) {
	e, err := f.find(file)
	if err != nil {
		return nil, err
	}
	clusters, err := f.chain(e.cluster())
	if err != nil {
		return nil, err
	}
	if int64(len(clusters))*f.unit < int64(e.Size) {
		return nil, damagedFAT(file + " is cut short")
	}
	data := make([]byte, min(int(e.Size), limit))
	return data, f.transfer(f.dev.ReadAt, clusters, data)
}

// remove deletes a file or a whole folder, if it is there. The next put frees its clusters.
func (f *fat) remove(file string) error {
	list, at, err := f.lookup(file)
	first := at // its long name goes first, or a cut would leave that without a file
	for first > 0 && list[first-1].Attributes == attrLongName {
		first--
	}
	for i := max(first, 0); err == nil && i <= at; i++ {
		err = writeSync(f.dev, list[i].at, []byte{deleted})
	}
	return err
}

// link has a name lead to the content of e, in place of what it led to.
func (f *fat) link(file string, e dirent) error {
	list, i, err := f.lookup(file)
	if err != nil {
		return err
	}
	if i < 0 {
		if i = slices.IndexFunc(list, placed.free); i < 0 {
			return errs.E(errs.Exhausted, opFAT, "the folder of %s is full", file).WithHint("delete the files that others have put there")
		}
	}
	e.Name = shortName(file)
	raw, err := binary.Append(nil, binary.LittleEndian, e)
	if err != nil {
		return err
	}
	return writeSync(f.dev, list[i].at, raw)
}

// collect frees the clusters that no entry leads to, in memory.
func (f *fat) collect() error {
	used := make([]uint32, len(f.table))
	copy(used, f.table[:firstCluster])
	var mark func(first uint32, folder bool) error
	mark = func(first uint32, folder bool) error {
		clusters, err := f.chain(first)
		if err != nil || len(clusters) == 0 || used[first] != 0 {
			return err
		}
		for _, c := range clusters {
			used[c] = cmp.Or(f.table[c], clusterMask)
		}
		if !folder {
			return nil
		}
		list, err := f.list(first)
		for _, e := range list {
			if err == nil && e.owns() {
				err = mark(e.cluster(), e.Attributes&attrFolder != 0)
			}
		}
		return err
	}
	if err := mark(f.root, true); err != nil {
		return err
	}
	f.table = used
	return nil
}

// writeTables may be cut off anywhere: only the values of clusters without an entry change.
func (f *fat) writeTables() error {
	raw, err := binary.Append(nil, binary.LittleEndian, f.table)
	if err != nil {
		return err
	}
	for _, at := range f.tableAt {
		if _, err := f.dev.WriteAt(raw, at); err != nil {
			return err
		}
	}
	const freeCount = 488 // all bits set: readers count for themselves
	return writeSync(f.dev, f.infoAt+freeCount, []byte{0xff, 0xff, 0xff, 0xff})
}

// put writes a file that is not empty into free clusters, reads it back, and then gives it its name.
func (f *fat) put(file string, data []byte) error {
	if err := f.collect(); err != nil {
		return err
	}
	var clusters []uint32
	for c := uint32(firstCluster); int64(len(clusters))*f.unit < int64(len(data)); c++ {
		if int(c) == len(f.table) {
			return errs.E(errs.Exhausted, opFAT, "it has no room for the %d bytes of %s", len(data), file).WithHint("delete the files that others have put there")
		}
		if f.table[c] == 0 {
			clusters = append(clusters, c)
		}
	}
	next := uint32(clusterMask)
	for _, c := range slices.Backward(clusters) {
		f.table[c], next = next, c
	}
	same := func(b []byte, at int64) (int, error) {
		return len(b), compare(f.dev, at, bytes.NewReader(b), int64(len(b)))
	}
	const firstDay = 1<<5 | 1 // madeAt
	return firstError(
		func() error { return f.transfer(f.dev.WriteAt, clusters, data) },
		f.writeTables,
		func() error { return fresh(f.dev) },
		func() error { return f.transfer(same, clusters, data) },
		func() error {
			return f.link(file, dirent{High: uint16(next >> 16), Low: uint16(next), Size: uint32(len(data)), Date: firstDay})
		},
	)
}
