package governance

import (
	"cmp"
	"strings"

	"github.com/runink/runink/controlplane/barn"
)

// ForgetHerd deletes all lineage of a herd. It is for handlers.
func ForgetHerd(tx *barn.Tx, herd string) (err error) {
	datasets := escaped(DatasetID(herd, ""))
	// Every run has a dataset, so the uses name all records of the herd, and those of other herds need not be read.
	tx.Range(usePrefix+datasets, func(key string, _ barn.Value) bool {
		var r Record
		r, _, err = Find(tx, key[strings.LastIndexByte(key, '/')+1:]) // empty if an earlier use has deleted it
		for _, n := range r.Nodes {
			tx.Delete(dataKey(n.Digest, n.Written) + r.Run)
		}
		tx.Delete(RecordPrefix + r.Run)
		tx.Delete(key)
		return err == nil
	})
	for _, table := range []string{datasetPrefix, UserPrefix} {
		tx.Range(table+datasets, func(key string, _ barn.Value) bool { tx.Delete(key); return true })
	}
	type owned struct {
		Herd    string `json:"herd"`    // of a JobRun
		Dataset string `json:"dataset"` // of an alias
	}
	for _, table := range []string{JobRunPrefix, AliasPrefix} {
		tx.Range(table, func(key string, v barn.Value) bool {
			x, bad := decode[owned](key, v.Data)
			if x.Herd == herd || strings.HasPrefix(x.Dataset, DatasetID(herd, "")) {
				tx.Delete(key)
			}
			err = cmp.Or(err, bad)
			return err == nil
		})
	}
	return err
}
