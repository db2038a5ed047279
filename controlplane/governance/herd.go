package governance

import (
	"cmp"
	"strings"

	"github.com/runink/runink/controlplane/barn"
)

// ForgetHerd deletes all lineage of a herd. It must be called from a Barn command handler.
func ForgetHerd(tx *barn.Tx, herd string) (err error) {
	datasets := escapeDataset(DatasetID(herd, ""))
	// Every run has at least one dataset, so the herd's entries in the use table lead to all of its records. This
	// avoids reading the records of other herds.
	tx.Range(usePrefix+datasets, func(key string, _ barn.Value) bool {
		var r Record
		r, _, err = Find(tx, key[strings.LastIndexByte(key, '/')+1:]) // empty if an earlier iteration deleted the record
		for _, n := range r.Nodes {
			tx.Delete(dataKey(n.Digest, n.Written) + r.Run)
		}
		tx.Delete(RecordPrefix + r.Run)
		tx.Delete(key)
		return err == nil
	})
	for _, table := range []string{datasetPrefix, UserPrefix} {
		tx.DeleteAll(table + datasets)
	}
	type ownerFields struct {
		Herd    string `json:"herd"`    // set in a JobRun
		Dataset string `json:"dataset"` // set in an alias
	}
	for _, table := range []string{JobRunPrefix, AliasPrefix} {
		tx.Range(table, func(key string, v barn.Value) bool {
			x, decodeErr := barn.Decode[ownerFields](key, v)
			if x.Herd == herd || strings.HasPrefix(x.Dataset, DatasetID(herd, "")) {
				tx.Delete(key)
			}
			err = cmp.Or(err, decodeErr)
			return err == nil
		})
	}
	return err
}
