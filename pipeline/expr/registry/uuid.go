package registry

import (
	"errors"
	"math/big"
	"time"

	"github.com/runink/runink/internal/types"
)

// The fields are those of RFC 9562, sections 4.2 and 5.7.
func addUUIDs(t table) {
	t.add("uuid_extract_version", takes(types.UUID).returns(types.Int64, func(a *Args) (types.Value, error) {
		return int64(a.Values[0].([16]byte)[6] >> 4), nil
	}))
	t.add("uuid_extract_timestamp", takes(types.UUID).returns(types.TimestampTZ, func(a *Args) (types.Value, error) {
		id := a.Values[0].([16]byte)
		if version := id[6] >> 4; version != 7 {
			return nil, errors.New("uuid_extract_timestamp needs a UUID of version 7")
		}
		return time.UnixMilli(new(big.Int).SetBytes(id[:6]).Int64()).UTC(), nil
	}))
}
