package sqldb

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"io"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicesx"
)

// fingerprint identifies a row by two hashes. The identity hash covers the cursor column and the primary key. It is
// compared first, because the row's other columns may change.
//
// In a source without a key, several rows can have the same identity. The hash of the whole row distinguishes them,
// and is used only if the number of rows with that identity has increased.
type fingerprint struct {
	identity uint64
	row      uint32
}

const fingerprintSize = 12

// parseFingerprint parses the hexadecimal digits that Table.fingerprintColumn puts at the start of a row.
func parseFingerprint(row []byte) (fingerprint, error) {
	var b [fingerprintSize]byte
	if len(row) <= 2*fingerprintSize {
		return fingerprint{}, errNoFingerprint
	}
	if _, err := hex.Decode(b[:], row[:2*fingerprintSize]); err != nil {
		return fingerprint{}, errNoFingerprint
	}
	return decodeFingerprint(b[:]), nil
}

func decodeFingerprint(b []byte) fingerprint {
	return fingerprint{binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:])}
}

// fingerprintList is the stored form of a list of fingerprints.
type fingerprintList []byte

func (list fingerprintList) add(fp fingerprint) fingerprintList {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(list, fp.identity), fp.row)
}

func (list fingerprintList) byIdentity() rowGroups {
	out := rowGroups{}
	for ; len(list) >= fingerprintSize; list = list[fingerprintSize:] {
		fp := decodeFingerprint(list)
		out[fp.identity] = append(out[fp.identity], fp.row)
	}
	return out
}

// rowGroups maps an identity hash to the hashes of the rows with that identity.
type rowGroups map[uint64][]uint32

// collect returns a function that adds a fingerprint to g if its identity is in wanted.
func (g rowGroups) collect(wanted rowGroups) func(fingerprint) {
	return func(fp fingerprint) {
		if wanted[fp.identity] != nil {
			g[fp.identity] = append(g[fp.identity], fp.row)
		}
	}
}

// covers reports whether g has at least as many rows as other for every identity.
func (g rowGroups) covers(other rowGroups) bool {
	for identity, rows := range other {
		if len(g[identity]) < len(rows) {
			return false
		}
	}
	return true
}

// rowFilter omits rows from a split. If it cannot distinguish a new row from a modified row, it keeps both rows.
type rowFilter struct {
	allowed           rowGroups           // if not nil, rows with any other identity are omitted
	droppedIdentities map[uint64]bool     // all rows with these identities are omitted
	droppedRows       map[fingerprint]int // the number of rows to omit for each fingerprint
}

// dropRead omits the rows that an earlier run has already read.
func (f *rowFilter) dropRead(alreadyRead, current rowGroups) {
	f.droppedIdentities = map[uint64]bool{}
	for identity, rows := range alreadyRead {
		if len(current[identity]) <= len(rows) {
			f.droppedIdentities[identity] = true
		} else {
			f.drop(identity, rows)
		}
	}
}

// dropAdded omits the rows that were added after the listing. The next run reads them.
func (f *rowFilter) dropAdded(listed, current rowGroups) {
	for identity, rows := range listed {
		unmatched := map[uint32]int{}
		for _, row := range rows {
			unmatched[row]++
		}
		added := slicesx.Without(current[identity], func(row uint32) bool {
			unmatched[row]--
			return unmatched[row] >= 0
		})
		if len(added) == len(current[identity])-len(rows) { // none of the listed rows has changed
			f.drop(identity, added)
		}
	}
}

func (f *rowFilter) drop(identity uint64, rows []uint32) {
	mapsx.Init(&f.droppedRows)
	for _, row := range rows {
		f.droppedRows[fingerprint{identity, row}]++
	}
}

func (f *rowFilter) keeps(fp fingerprint) bool {
	if f.allowed != nil && f.allowed[fp.identity] == nil || f.droppedIdentities[fp.identity] {
		return false
	}
	if f.droppedRows[fp] > 0 {
		f.droppedRows[fp]--
		return false
	}
	return true
}

// writer returns a function that accepts rows whose first column is the fingerprint. The function writes the rows
// that pass the filter to w, without that column.
func (f *rowFilter) writer(w io.Writer) func(row []byte, header bool) error {
	return func(row []byte, header bool) error {
		if !header {
			if fp, err := parseFingerprint(row); err != nil || !f.keeps(fp) {
				return err
			}
		}
		_, columns, _ := bytes.Cut(row, []byte{','})
		_, err := w.Write(columns)
		return err
	}
}
