package lifecycle

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// HerdInUse returns the reasons why a herd cannot be deleted. Like HerdRuns and HerdDeleted, it is called from a
// hook of package identity.
func HerdInUse(tx *barn.Tx, herd string) (reasons []string) {
	for id := range barn.Names(tx, model.LivePrefix) {
		if s, ok, err := barn.Get[model.Spec](tx, model.SpecPrefix+id); err == nil && ok && s.Herd == herd {
			reasons = append(reasons, fmt.Sprintf("its run %s has not finished", id))
		}
	}
	return reasons
}

// HerdRuns counts a herd's runs, and deletes them if remove is set.
func (h Hooks) HerdRuns(tx *barn.Tx, herd string, remove bool) (n int, err error) {
	var ids []string
	herdField := []byte(`"herd":` + strconv.Quote(herd))
	tx.Range(model.SpecPrefix, func(key string, v barn.Value) bool {
		if !bytes.Contains(v.Data, herdField) { // Skip without decoding, because decoding every run would stall the Raft log for seconds.
			return true
		}
		var s model.Spec
		if s, _, err = barn.Get[model.Spec](tx, key); err == nil && s.Herd == herd {
			ids = append(ids, s.ID)
		}
		return err == nil
	})
	if err == nil && remove {
		_, err = h.deleteRuns(tx, barn.Meta{}, Deletion{Runs: ids})
	}
	return len(ids), err
}

// HerdDeleted deletes a herd's usage history, and the row counts and read positions that its pipelines keep between
// runs. It requires state version 3.
func HerdDeleted(tx *barn.Tx, herd string) {
	for _, prefix := range []string{model.RowCountPrefix, model.UsePrefix} {
		tx.Range(prefix+herd+"/", func(key string, _ barn.Value) bool { deleteState(tx, key); return true })
	}
	for key := range barn.Scan(tx, model.PositionPrefix+herd+"/") {
		if position, ok, err := barn.Get[model.Position](tx, key); ok && err == nil { // A corrupt record references no listing.
			artifacts.Unref(tx, position.Digest, PositionOwner(key))
		}
		deleteState(tx, key)
	}
}
