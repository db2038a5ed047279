package identity

import (
	"strconv"

	"github.com/runink/runink/controlplane/barn"
)

// maskPrefix has a key for each herd whose sinks mask their pii columns. It is no field of Herd, so that a change of the
// quota cannot turn masks off.
const maskPrefix = "/masks/"

// HerdMask is the payload of CmdHerdMask.
type HerdMask struct {
	Herd string `json:"herd"`
	On   bool   `json:"on"`
}

// Masks reports whether every sink of a herd masks its pii columns.
func Masks(r Reader, herd string) bool {
	_, ok := r.Get(maskPrefix + herd)
	return ok
}

func herdMask(tx *barn.Tx, _ barn.Meta, p HerdMask) (struct{}, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "on": strconv.FormatBool(p.On)})
	if err := RequireHerd(tx, "change masks", p.Herd); err != nil {
		return struct{}{}, err
	}
	if !p.On {
		tx.Delete(maskPrefix + p.Herd)
		return struct{}{}, nil
	}
	return struct{}{}, put(tx, maskPrefix+p.Herd, true)
}
