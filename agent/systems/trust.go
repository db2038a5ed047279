package systems

import (
	"encoding/json"
	"errors"
	"os"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/signer"
	"github.com/runink/runink/internal/system"
)

// trust holds a node with a signer to signed versions, and keeps it from going back. Only Run's goroutine uses it.
type trust struct {
	signer, file string
	admitted     map[string]signer.Statement // by digest, until it has been current
}

// lineOf names the versions that replace each other. Each kernel has its own line, so a node can fall back after an upgrade.
func lineOf(s signer.Statement, v *v1.SystemVersion) string { return s.Name + " " + v.Kernel }

// admit returns why the node refuses a version. A cached one may be older, because a running job can still need it.
func (t *trust) admit(v *v1.SystemVersion, cached bool) error {
	if t.signer == "" {
		return nil
	}
	kind, again := signer.System, "repeat `runink system put` with --keys"
	if v.Kernel != "" {
		kind, again = signer.Extension, "repeat `runink extension build` with --keys, and put the result"
	}
	s, err := signer.Verify(t.signer, v.Signature, kind, system.SignedDigest(v))
	if err != nil {
		return errs.E(errs.Denied, "", "%w", err).WithHint("%s", again)
	}
	newest, err := readMap[int64](t.file)
	if older := s.MayReplace("", newest[lineOf(s, v)]); older != nil && !cached {
		return errs.E(errs.Denied, "", "%w", older).WithHint("to go back, %s", again)
	}
	t.admitted[v.Digest] = s
	return err
}

// settle records that a version is current.
func (t *trust) settle(v *v1.SystemVersion) error {
	s, ok := t.admitted[v.Digest]
	if !ok {
		return nil
	}
	newest, err := readMap[int64](t.file)
	if line := lineOf(s, v); err == nil && s.Time > newest[line] {
		newest[line] = s.Time
		err = writeMap(t.file, newest)
	}
	if err == nil {
		delete(t.admitted, v.Digest)
	}
	return err
}

// readMap takes a missing file for an empty one.
func readMap[V any](file string) (map[string]V, error) {
	m := map[string]V{}
	data, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return m, nil
	} else if err == nil {
		err = json.Unmarshal(data, &m)
	}
	return m, errs.Wrap("read "+file, err)
}

func writeMap[V any](file string, m map[string]V) error {
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return fsx.WriteFileAtomic(file, data, 0o600)
}
