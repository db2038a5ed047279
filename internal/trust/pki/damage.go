package pki

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/runink/runink/internal/errs"
)

const hintDamaged = "check the disk, run `runink node remove`, and join again with an empty disk; for the only control node, recover from a backup"

// checksum names its fields, so that it stays the same when a release adds one. It leaves out RaftID, which the server
// repairs, and API, which is only a first guess.
func (m Member) checksum() string {
	text := fmt.Appendf(nil, "%q %x %t", []string{m.Cluster, m.ClusterID, m.Node, m.Role, m.Prefix, m.ClusterPrefix}, m.SliceCA, m.Bootstrapping)
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(text))
}

// checkKey finds a damaged key that is still well-formed, with which every handshake would fail.
func (d NodeDir) checkKey() error {
	chain, err := d.Chain()
	if errors.Is(err, errs.NotFound) { // A control node issues its own certificate.
		return nil
	} else if err != nil {
		return d.damaged("cert.pem", err)
	}
	key, err := LoadKey(d.Path("key.pem"))
	if err != nil {
		return d.damaged("key.pem", err)
	}
	if !key.PublicKey.Equal(chain[0].PublicKey) {
		return d.damaged("key.pem", errors.New("it does not match cert.pem"))
	}
	return nil
}

func (d NodeDir) damaged(name string, cause error) error {
	if errors.Is(cause, fs.ErrPermission) {
		return cause
	}
	// The cause is not wrapped, because NotFound would mean that the node has not been admitted.
	return errs.E(errs.Corrupt, "read node identity", "%s is damaged: %s", d.Path(name), cause.Error()).WithHint(hintDamaged)
}
