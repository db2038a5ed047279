package pki

import (
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// NodeDir is the directory on the state disk that holds a node's identity (nodecfg.NodeDir):
//
//	key.pem        the node's key; generated here and never leaves the machine
//	cert.pem       its certificate, the intermediate and the root (see Roots); replaced on renewal
//	ca.pem         the cluster's root; two roots during a rotation
//	generation     random ID of this disk's contents, part of the Raft ID
//	wireguard.key  the node's WireGuard private key, 32 bytes in hex
//	member.json    Member: the cluster's response at admission
//	revoked.json   Revoked: CAs that are no longer trusted
//
// Each file is replaced atomically, so readers see either the old or the new contents.
type NodeDir string

// Member holds what a node learned about its cluster when it was admitted.
type Member struct {
	Cluster       string   `json:"cluster"`
	ClusterID     string   `json:"cluster_id"`
	Node          string   `json:"node"`
	Role          string   `json:"role"`
	Prefix        string   `json:"prefix"`             // the node's /64
	ClusterPrefix string   `json:"cluster_prefix"`     // the /48
	SliceCA       []byte   `json:"slice_ca"`           // DER
	RaftID        string   `json:"raft_id,omitempty"`  // control nodes only
	API           []string `json:"api,omitempty"`      // host:port of control nodes at admission
	Bootstrapping bool     `json:"founding,omitempty"` // this node is bootstrapping the cluster, and the bootstrap is not yet committed
	Checksum      string   `json:"checksum,omitempty"` // set by SaveMember; empty in what release 0.4 stored
}

// Path returns the path of the named file in the directory.
func (d NodeDir) Path(name string) string { return filepath.Join(string(d), name) }

// Key loads the node's key, generating it on first use.
func (d NodeDir) Key() (*ecdsa.PrivateKey, error) {
	k, err := LoadKey(d.Path("key.pem"))
	if err == nil || !errors.Is(err, errs.NotFound) {
		return k, err
	}
	if k, err = NewKey(); err != nil {
		return nil, err
	}
	if err := d.ensureDir(); err != nil {
		return nil, err
	}
	return k, SaveKey(d.Path("key.pem"), k)
}

// Generation returns the ID of this disk's contents, generating it on first use.
func (d NodeDir) Generation() (string, error) {
	return d.loadOrCreate("generation", func() (string, error) { return randomHex(16) })
}

// WireGuardKey returns the node's WireGuard private key (32 bytes, not clamped), generating it on first use.
func (d NodeDir) WireGuardKey() ([]byte, error) {
	s, err := d.loadOrCreate("wireguard.key", func() (string, error) { return randomHex(32) })
	if err != nil {
		return nil, err
	}
	k, err := hex.DecodeString(s)
	if err != nil || len(k) != 32 {
		return nil, errs.E(errs.Corrupt, "read "+d.Path("wireguard.key"), "not 32 hex-encoded bytes")
	}
	return k, nil
}

func (d NodeDir) loadOrCreate(name string, create func() (string, error)) (string, error) {
	data, err := readFile("read node identity", d.Path(name))
	if err == nil {
		return strings.TrimSpace(string(data)), nil
	}
	if !errors.Is(err, errs.NotFound) {
		return "", err
	}
	s, err := create()
	if err != nil {
		return "", err
	}
	return s, d.write(name, []byte(s+"\n"), 0o600)
}

func randomHex(n int) (string, error) {
	b := make([]byte, n)
	if _, err := rand.Read(b); err != nil {
		return "", errs.E(errs.Internal, "generate random ID", "%w", err)
	}
	return hex.EncodeToString(b), nil
}

// Member loads member.json. It returns NotFound until the node is admitted.
func (d NodeDir) Member() (Member, error) {
	var m Member
	data, err := readFile("read membership", d.Path("member.json"))
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(data, &m); err != nil {
		return m, d.damaged("member.json", err)
	}
	if m.Checksum != "" && m.Checksum != m.checksum() {
		return m, d.damaged("member.json", errors.New("wrong checksum"))
	}
	return m, nil
}

// MemberOf loads member.json and checks that the directory belongs to the given node, in the cluster whose root has
// the fingerprint pin. The cluster name alone is not enough, because another cluster can be bootstrapped under the
// same name.
//
// Errors: NotFound until the node is admitted, Conflict if the directory belongs to another node, Corrupt.
func (d NodeDir) MemberOf(cluster, node, pin string) (Member, error) {
	const op = "read membership"
	const hint = "attach the right disk or an empty one; on an ordinary host, run `runink leave --purge` first"
	m, err := d.Member()
	if err != nil {
		return m, err
	}
	if m.Node != node || m.Cluster != cluster {
		return m, errs.E(errs.Conflict, op, "this disk belongs to node %s of cluster %s, not to node %s of cluster %s",
			m.Node, m.Cluster, node, cluster).WithHint(hint)
	}
	roots, err := d.Roots()
	if errors.Is(err, errs.NotFound) {
		return m, errs.E(errs.Corrupt, op, "%s is missing, although the node was admitted", d.Path("ca.pem")).WithHint(hint)
	}
	if err != nil {
		return m, err
	}
	if !slices.ContainsFunc(roots, func(r *x509.Certificate) bool { return CertFingerprint(r) == pin }) {
		return m, errs.E(errs.Conflict, op, "this disk belongs to another cluster %s: its root is %s, not %s", m.Cluster, CertFingerprint(roots[0]), pin).
			WithField("runink.ca").WithHint("if the cluster's root was rotated, start the node with the new fingerprint; if runink.ca is correct: %s", hint)
	}
	return m, d.checkKey()
}

// SaveMember replaces member.json. The file's existence marks the node as admitted, so call SaveMember last, after
// saving the key, certificate and root.
func (d NodeDir) SaveMember(m Member) error {
	m.Checksum = m.checksum()
	data, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return errs.E(errs.Internal, "write membership", "%w", err)
	}
	return d.write("member.json", append(data, '\n'), 0o600)
}

// Chain loads the node's certificate, the intermediate and the root. It returns NotFound until the node has a
// certificate.
func (d NodeDir) Chain() ([]*x509.Certificate, error) { return LoadCerts(d.Path("cert.pem")) }

// SaveChain replaces the certificate chain (leaf, intermediate, root) and updates the trusted roots from the chain.
// A new root becomes trusted if a trusted root has signed it. A root that is missing from the chain is no longer
// trusted.
func (d NodeDir) SaveChain(chain []*x509.Certificate) error {
	roots, err := d.Roots()
	if errors.Is(err, errs.NotFound) {
		roots, err = chain[len(chain)-1:], nil
	}
	if err != nil {
		return err
	}
	if roots = Endorsed(roots, chain); len(roots) == 0 {
		return errs.E(errs.Unauthenticated, "save certificate", "the chain does not end in the cluster's root")
	}
	if err := d.SaveRoots(roots); err != nil {
		return err
	}
	return SaveCerts(d.Path("cert.pem"), chain...)
}

// SaveRoots replaces the cluster's roots.
func (d NodeDir) SaveRoots(roots []*x509.Certificate) error {
	if err := d.ensureDir(); err != nil {
		return err
	}
	return SaveCerts(d.Path("ca.pem"), roots...)
}

// Roots loads the cluster's roots, of which there are two during a rotation. It returns NotFound until the node is
// admitted. It is cheap enough to call on every handshake.
func (d NodeDir) Roots() ([]*x509.Certificate, error) { return LoadCerts(d.Path("ca.pem")) }

// TLSCertificate loads the key and chain for crypto/tls. It is cheap enough to call on every handshake. If it is
// used as ClientOptions.Certificate, a renewed certificate takes effect on the next connection.
func (d NodeDir) TLSCertificate() (*tls.Certificate, error) {
	k, err := LoadKey(d.Path("key.pem"))
	if err != nil {
		return nil, err
	}
	chain, err := d.Chain()
	if err != nil {
		return nil, err
	}
	return TLSCertificate(k, chain), nil
}

func (d NodeDir) ensureDir() error {
	return errs.Classify(errs.Internal, "create node identity directory", os.MkdirAll(string(d), 0o700))
}

func (d NodeDir) write(name string, data []byte, mode os.FileMode) error {
	if err := d.ensureDir(); err != nil {
		return err
	}
	return errs.Classify(errs.Internal, "write "+d.Path(name), fsx.WriteFileAtomic(d.Path(name), data, mode))
}

// WireGuardPublic returns the public key for WireGuardKey.
func (d NodeDir) WireGuardPublic() ([]byte, error) {
	k, err := d.WireGuardKey()
	if err != nil {
		return nil, err
	}
	priv, err := ecdh.X25519().NewPrivateKey(k) // clamps the key on use, as WireGuard does
	if err != nil {
		return nil, errs.E(errs.Corrupt, "read WireGuard key", "%w", err)
	}
	return priv.PublicKey().Bytes(), nil
}
