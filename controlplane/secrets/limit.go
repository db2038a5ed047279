package secrets

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// CmdLimit sets a Limit. It requires feature.SecretLimits.
const CmdLimit = "secrets.limit"

// limits is apart from the values, by herd and path, so that neither a new value nor a deletion lifts a limit.
const limits barn.Table[Limit] = "/secretlimits/"

// Limit says which runs may use a secret. A run must match each list that is not empty. It is also the payload of CmdLimit.
type Limit struct {
	Herd      string   `json:"herd"`
	Path      string   `json:"path"`
	Pipelines []string `json:"pipelines,omitempty"`
	Accounts  []string `json:"accounts,omitempty"` // names of the herd's service accounts
}

// Use describes the run that uses a secret. The zero value stands for any other use, which every limit excludes.
type Use struct {
	Pipeline string `json:",omitempty"`
	Owner    string `json:",omitempty"` // a principal
}

// IsEmpty reports whether the limit excludes nothing.
func (l Limit) IsEmpty() bool { return len(l.Pipelines)+len(l.Accounts) == 0 }

func setLimit(tx *barn.Tx, _ barn.Meta, l Limit) (Secret, error) {
	l.Pipelines = slices.Compact(slices.Sorted(slices.Values(l.Pipelines)))
	l.Accounts = slices.Compact(slices.Sorted(slices.Values(l.Accounts)))
	tx.Audit(map[string]string{"herd": l.Herd, "path": l.Path, "pipelines": strings.Join(l.Pipelines, " "), "accounts": strings.Join(l.Accounts, " ")})
	rec, ok, err := read(tx, l.Herd, l.Path)
	if err != nil {
		return Secret{}, err
	}
	if !ok {
		return Secret{}, secretNotFound("limit secret", l.Herd, l.Path)
	}
	// An empty limit is stored too, so that a restore does not bring back the previous one.
	return Secret{Herd: l.Herd, Path: l.Path, Version: rec.Version, Updated: rec.Updated, Limit: l}, limits.Put(tx, l.Herd+"/"+l.Path, l)
}

func limitOf(r barn.Reader, herd, path string) (Limit, error) {
	l, _, err := limits.Get(r, herd+"/"+path)
	return l, err
}

// checkUse returns errs.Denied if a secret's limit excludes the use.
func checkUse(r barn.Reader, herd, path string, use Use) error {
	l, err := limitOf(r, herd, path)
	if err != nil {
		return err
	}
	owners := slicesx.Map(l.Accounts, func(name string) string { return "account:" + herd + "/" + name })
	var allowed string
	switch {
	case len(owners) > 0 && !slices.Contains(owners, use.Owner):
		allowed = "runs of the service accounts " + strings.Join(l.Accounts, ", ")
	case len(l.Pipelines) > 0 && !slices.Contains(l.Pipelines, use.Pipeline):
		allowed = "the pipelines " + strings.Join(l.Pipelines, ", ")
	default:
		return nil
	}
	return errs.E(errs.Denied, "", "secret %q of herd %s is limited to %s", path, herd, allowed).
		WithHint("ask a herd admin to change that with `runink secret limit --herd %s %s`", herd, path)
}

// KeepLimits copies the current limits into a backup that is being restored.
func KeepLimits(backup *barn.Tx, current barn.View) {
	for key, v := range barn.Scan(current, string(limits)) {
		backup.Put(key, v.Data)
	}
}
