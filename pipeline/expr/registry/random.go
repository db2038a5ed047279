package registry

import (
	"math/rand/v2"

	"github.com/runink/runink/internal/types"
)

// VolatilePrefix starts the name of each volatile function.
const VolatilePrefix = "$new_"

// addRandom adds the volatile functions. Their argument tells the calls of a query apart.
func addRandom(t table) {
	volatile := takes(types.Int64).infallible()
	volatile.Volatile = true
	t.add(VolatilePrefix+"random", volatile.returns(types.Float64, func(*Args) (types.Value, error) { return rand.Float64(), nil }))
	t.add(VolatilePrefix+"uuid", volatile.returns(types.UUID, randomUUID))
}

// randomUUID returns a UUID of version 4 (RFC 9562, section 5.4).
func randomUUID(*Args) (types.Value, error) {
	var id [16]byte
	for i := range id {
		id[i] = byte(rand.Uint32())
	}
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id, nil
}
