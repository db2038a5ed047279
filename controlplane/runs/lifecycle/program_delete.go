package lifecycle

import "github.com/runink/runink/controlplane/barn"

// DeleteEnded deletes runs as retention does: it passes over those that are gone or have not ended.
func (c Control) DeleteEnded(tx *barn.Tx, m barn.Meta, ids []string) error {
	_, err := c.h.deleteRuns(tx, m, Deletion{Runs: ids, Old: true})
	return err
}
