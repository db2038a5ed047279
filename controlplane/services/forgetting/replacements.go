package forgetting

import (
	"cmp"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
)

// A backup refers to files that an erasure has since replaced and purged. A restore puts the replacements in their place at
// once. The other people's rows then stay readable even if the backup has no artifacts, and the subject's rows never return.
const replacements barn.Table[replacement] = "/replacedblob/"

// replacement describes a file of a table if Table is set, and an input of a schedule if Schedule is set. Otherwise it
// describes a part of a run's output if Block is set, and else the run's bundle.
type replacement struct {
	metastore.Name
	Partition string         `json:"partition,omitempty"`
	Schedule  string         `json:"schedule,omitempty"`
	Run       string         `json:"run,omitempty"`
	Block     string         `json:"block,omitempty"`
	Old       string         `json:"old"`
	With      metastore.File `json:"with"`
}

func (r replacement) key(digest string) string {
	return r.Herd + "/" + governance.Hash(r.Table, r.Partition, r.Schedule, r.Run, r.Block) + "/" + digest
}

func recordReplacement(tx *barn.Tx, r replacement) error {
	if !tx.Has(feature.Erasure) {
		return nil
	}
	return replacements.Put(tx, r.key(r.Old), r)
}

func recordReplacedPart(tx *barn.Tx, p replacePayload) error {
	spec, _, err := model.ReadRun(tx, op, p.Run)
	with := metastore.File{Digest: p.With.Digest, Rows: p.With.Rows, Bytes: p.With.Bytes}
	return cmp.Or(err, recordReplacement(tx, replacement{Name: metastore.Name{Herd: spec.Herd}, Run: p.Run, Block: p.With.Block, Old: p.Old, With: with}))
}

// latestReplacements returns all replacements, each with the file that later erasures have made of it.
func latestReplacements(r barn.Reader) ([]replacement, error) {
	all, err := replacements.List(r, "")
	next := map[string]metastore.File{}
	for _, x := range all {
		next[x.key(x.Old)] = x.With
	}
	for i, x := range all {
		for range all { // bounds a cycle, which restores could cause
			with, ok := next[x.key(all[i].With.Digest)]
			if !ok {
				break
			}
			all[i].With = with
		}
	}
	return all, err
}

func dropUselessReplacements(tx *barn.Tx) error {
	all, err := latestReplacements(tx)
	for _, r := range all {
		_, isStored, lookupErr := artifacts.Lookup(tx, r.With.Digest)
		if err = cmp.Or(err, lookupErr); !isStored {
			replacements.Delete(tx, r.key(r.Old))
		}
	}
	return err
}

// replaceIn applies a replacement to a backup that is being restored, if that has the old file.
func (r replacement) replaceIn(backup *barn.Tx, current barn.View) error {
	if _, hasOld, err := artifacts.Lookup(backup, r.Old); err != nil || !hasOld {
		return err
	}
	isStored, err := artifacts.Keep(backup, current, r.With.Digest, r.Herd)
	if err != nil || !isStored {
		return err
	}
	switch {
	case r.Schedule != "":
		err = replaceInput(backup, r)
	case !artifacts.IsReferencedBy(backup, r.Old, r.Run) && !r.HasFile(backup, r.Old):
	case r.Table != "":
		err = metastore.ReplaceFile(backup, r.Name, r.Partition, r.Old, r.With)
	case r.Block != "":
		err = lifecycle.Control{}.ReplacePart(backup, r.Run, r.Block, r.Old, model.Part{Digest: r.With.Digest, Rows: r.With.Rows, Bytes: r.With.Bytes})
	default:
		err = stripRun(backup, stripping{Run: r.Run, Bundle: r.With.Digest})
	}
	return cmp.Or(err, artifacts.Erase(backup, r.Old))
}
