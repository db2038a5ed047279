// Package pmix is the server by which the tasks of an Open MPI program find each other.
//
// It speaks the wire format of OpenPMIx 3, which the libraries of versions 4 and 5 also use when the server asks for it. So
// a job's system needs no program of its own for that. A Local on each node tells the tasks about their step, and one Hub in
// srun keeps what they publish and holds their barriers. Spawning, connecting and groups are refused.
package pmix

import (
	"encoding/binary"
	"math"
)

// Commands of clients.
const (
	cmdJobInfo = iota
	cmdAbort
	cmdCommit
	cmdFence
	cmdGet
	cmdFinalize
	cmdRegisterEvents   = 13
	cmdDeregisterEvents = 14
)

// Statuses.
const (
	success      = 0
	notFound     = -46
	notSupported = -47
)

// Types of values.
const (
	typeString = 3
	typeUint16 = 13
	typeUint32 = 14
	typeUint64 = 15
	typeBytes  = 27
	typeRank   = 40
)

const (
	everyRank   = math.MaxUint32 - 1
	scopeLocal  = 1
	scopeRemote = 2
)

// buffer is a message being written. Each item begins with the count of its values. All numbers are big-endian.
type buffer []byte

func (b buffer) u16(n uint16) buffer { return binary.BigEndian.AppendUint16(b, n) }
func (b buffer) u32(n uint32) buffer { return binary.BigEndian.AppendUint32(b, n) }

// one begins an item with one value.
func (b buffer) one() buffer { return b.u32(1) }

func (b buffer) text(s string) buffer { return append(append(b.u32(uint32(len(s)+1)), s...), 0) }

func (b buffer) bytes(data []byte) buffer {
	return append(binary.BigEndian.AppendUint64(b.u16(typeUint64), uint64(len(data))), data...)
}

func (b buffer) status(code int32) buffer { return b.one().u32(uint32(code)) }

// key begins an item that is a key with a value of a type.
func (b buffer) key(name string, kind uint16) buffer { return b.one().text(name).u16(kind) }

// reader reads a message. After its end it returns zeros, and short is set.
type reader struct {
	rest  []byte
	short bool
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.rest, r.short = nil, true
		return make([]byte, min(n, 8))
	}
	data := r.rest[:n]
	r.rest = r.rest[n:]
	return data
}

func (r *reader) u8() byte    { return r.take(1)[0] }
func (r *reader) u32() uint32 { return binary.BigEndian.Uint32(r.take(4)) }

// one passes over the count of an item.
func (r *reader) one() *reader {
	r.take(4)
	return r
}

func (r *reader) size() uint64 {
	r.take(2)
	return binary.BigEndian.Uint64(r.take(8))
}

func (r *reader) text() string {
	data := r.take(uint64(r.u32()))
	return string(data[:max(0, len(data)-1)])
}
