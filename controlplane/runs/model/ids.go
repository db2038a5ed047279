package model

import (
	"crypto/rand"
	"encoding/base32"
	"encoding/binary"
	"strconv"
	"time"

	"github.com/runink/runink/internal/errs"
)

// runAlphabet is Crockford's base 32 in lower case: it sorts like the numbers it encodes.
var runAlphabet = base32.NewEncoding("0123456789abcdefghjkmnpqrstvwxyz").WithPadding(base32.NoPadding)

// NewRunID draws an id of 16 characters that sorts by time: 40 bits of seconds, 40 random.
func NewRunID(now time.Time) (string, error) {
	var b [10]byte
	if _, err := rand.Read(b[5:]); err != nil {
		return "", errs.E(errs.Internal, "draw run id", "%w", err)
	}
	var sec [8]byte
	binary.BigEndian.PutUint64(sec[:], uint64(now.Unix()))
	copy(b[:5], sec[3:])
	return runAlphabet.EncodeToString(b[:]), nil
}

func RegionID(run string, region int) string { return run + "/" + strconv.Itoa(region) }

// ProgramRunID has the form of NewRunID, with the number of a task in place of the random part.
func ProgramRunID(submitted time.Time, task uint64) string {
	seconds, number := binary.BigEndian.AppendUint64(nil, uint64(submitted.Unix())), binary.BigEndian.AppendUint64(nil, task)
	return runAlphabet.EncodeToString(append(seconds[3:], number[3:]...))
}
