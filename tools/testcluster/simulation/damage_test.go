package simulation

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"

	"go.etcd.io/bbolt"

	"github.com/runink/runink/controlplane/barn/simdisk"
)

// damage stops control nodes, changes their files, and starts them again.
func (c *cluster) damage(nodes []*controlNode, change func(*controlNode)) {
	for _, n := range nodes {
		defer c.switchOff(n).run()
		n.damaged.Store(true)
		change(n)
	}
}

// flipBit changes a bit in one of the files of a stopped replica. It avoids zeros, which are mostly unused.
func (n *controlNode) flipBit() {
	c := n.c
	paths, err := filepath.Glob(filepath.Join(n.dir, "barn", pick(c.random, []string{"tables.db", "log/*.db", "snapshots/*/*", "segment"})))
	c.must(err)
	if len(paths) == 0 {
		n.flipLogBit()
		return
	}
	path, r := pick(c.newRandom(), paths), c.newRandom()
	data, err := os.ReadFile(path)
	c.must(err)
	if len(data) == 0 { // an unfinished snapshot
		return
	}
	at := r.IntN(len(data))
	for data[at] == 0 {
		at = r.IntN(len(data))
	}
	c.event("a bit flips at offset %d of %s", at, path)
	data[at] ^= 1 << r.IntN(8)
	c.must(os.WriteFile(path, data, 0o600))
}

func (n *controlNode) flipLogBit() {
	n.c.event("a bit flips in the log of %s", n)
	n.damaged.Store(true)
	n.disk.FlipBit(n.c.newRandom())
}

func (n *controlNode) loseLog() {
	n.c.event("%s loses the list of its log's segments", n)
	n.c.must(os.RemoveAll(filepath.Join(n.dir, "barn", "log")))
}

func (n *controlNode) loseState() {
	n.c.event("%s loses all files of its replica", n)
	n.disk = simdisk.New()
	n.c.must(os.RemoveAll(filepath.Join(n.dir, "barn")))
}

// forge changes a value in the tables of a stopped replica together with its checksum, as damaged memory would.
func (n *controlNode) forge() {
	n.c.event("a value in the tables of %s changes unnoticed", n)
	n.c.oracle.expectDifferences(true)
	db, err := bbolt.Open(filepath.Join(n.dir, "barn", "tables.db"), 0o600, nil)
	n.c.must(err)
	err = db.Update(func(tx *bbolt.Tx) error {
		const marker = `"gid":`
		cursor := tx.Bucket([]byte("kv")).Cursor()
		for key, value := cursor.Seek([]byte("/site/")); key != nil; key, value = cursor.Next() {
			at := bytes.Index(value, []byte(marker))
			if at < 0 {
				continue
			}
			value = bytes.Clone(value[:len(value)-crc32.Size])
			copy(value[at+len(marker):], strconv.Itoa(101+n.c.random.IntN(899)))
			checksum := crc32.Checksum(append(bytes.Clone(key), value...), crc32.MakeTable(crc32.Castagnoli))
			return cursor.Bucket().Put(key, binary.BigEndian.AppendUint32(value, checksum))
		}
		return fmt.Errorf("no value contains %s", marker)
	})
	n.c.must(errors.Join(err, db.Close()))
}
