package replica

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
)

// Issuer holds the cluster's certificate authorities (CAs) on a control node, and the node's own certificate.
//
// The sealed CA keys come from Barn, and a sealed copy is kept on the state disk. The copy is needed after a long
// outage, such as a weekend without power, during which all certificates expire. Raft cannot start until the control
// nodes have issued themselves new certificates, so they need the CA keys before Barn is available.
type Issuer struct {
	dir  pki.NodeDir
	keys *seal.Ring
	key  *ecdsa.PrivateKey // the node's private key
	node string

	syncMu sync.Mutex // serializes Issuer.Sync

	mu    sync.Mutex
	known authorities
	chain []*x509.Certificate // the node's own certificate chain
}

// authorities holds the CAs from one generation of the cluster record.
type authorities struct {
	id         string // cluster ID
	generation uint64
	kekIDs     string         // IDs of the keys that seal the CA keys on disk
	nodes      *pki.Authority // nil until the CAs have been loaded
	slice      *pki.Authority
	former     []formerAuthority // oldest first
}

// formerAuthority is a replaced slice CA. It still signs for the runs that were submitted before it was replaced.
type formerAuthority struct {
	key   string // fingerprint of the corresponding node CA
	until uint64 // log index at which it was replaced
	slice *pki.Authority
}

// CAContext returns the context to which the sealed key of the node CA is bound.
func CAContext(cluster string) []string { return []string{"authority", cluster, "nodes"} }

// SliceCAContext returns the context to which the sealed key of the slice CA is bound.
func SliceCAContext(cluster string) []string { return []string{"authority", cluster, "slices"} }

const authorityFile = "authority.json"

// SealedAuthorities is the content of authorityFile, which is a subset of the cluster record.
type SealedAuthorities struct {
	ClusterID string   `json:"cluster_id"`
	Chain     [][]byte `json:"chain"`
	Key       seal.Box `json:"key"`
	SliceCA   []byte   `json:"slice_ca"`
	SliceKey  seal.Box `json:"slice_key"`

	Generation uint64              `json:"generation,omitempty"`
	Former     []identity.FormerCA `json:"former,omitempty"`
}

// kekIDs returns the ID of the key that seals each box, separated by spaces.
func (s *SealedAuthorities) kekIDs() string {
	ids := []string{s.Key.KEK, s.SliceKey.KEK}
	for _, f := range s.Former {
		ids = append(ids, f.SliceKey.KEK)
	}
	return strings.Join(ids, " ")
}

// NewIssuer loads the node's certificate and the sealed CAs from its disk, if they exist.
func NewIssuer(dir pki.NodeDir, keys *seal.Ring, key *ecdsa.PrivateKey, node string) (*Issuer, error) {
	i := &Issuer{dir: dir, keys: keys, key: key, node: node}
	chain, err := dir.Chain()
	if err != nil && !errors.Is(err, errs.NotFound) {
		return nil, err
	}
	i.chain = chain
	data, err := os.ReadFile(dir.Path(authorityFile))
	if errors.Is(err, os.ErrNotExist) {
		return i, nil
	}
	if err != nil {
		return nil, errs.E(errs.Internal, "read CA file", "%w", err)
	}
	var s SealedAuthorities
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, errs.E(errs.Corrupt, "read CA file", "%s: %w", dir.Path(authorityFile), err)
	}
	i.known, err = openAuthorities(keys, s)
	return i, err
}

// HasAuthorities reports whether the CAs have been loaded, from the disk or from Barn.
func (i *Issuer) HasAuthorities() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.known.nodes != nil
}

// openAuthorities unseals the CAs in s.
func openAuthorities(keys *seal.Ring, s SealedAuthorities) (a authorities, err error) {
	a.id, a.generation, a.kekIDs = s.ClusterID, s.Generation, s.kekIDs()
	if a.nodes, err = UnsealAuthority(keys, s.Key, CAContext(s.ClusterID), s.Chain); err != nil {
		return a, errs.Wrap("unseal node CA", err)
	}
	if a.slice, err = UnsealAuthority(keys, s.SliceKey, SliceCAContext(s.ClusterID), [][]byte{s.SliceCA}); err != nil {
		return a, errs.Wrap("unseal slice CA", err)
	}
	for _, f := range s.Former {
		slice, err := UnsealAuthority(keys, f.SliceKey, SliceCAContext(s.ClusterID), [][]byte{f.SliceCA})
		if err != nil {
			return a, errs.Wrap("unseal former slice CA", err)
		}
		a.former = append(a.former, formerAuthority{key: f.Key, until: f.Until, slice: slice})
	}
	return a, nil
}

// opener is implemented by a single key-encryption key and by a key ring.
type opener interface {
	Open(b seal.Box, context ...string) ([]byte, error)
}

// UnsealAuthority unseals a CA's key, and checks that it matches the first certificate of the DER chain der.
func UnsealAuthority(kek opener, box seal.Box, context []string, der [][]byte) (*pki.Authority, error) {
	pem, err := kek.Open(box, context...)
	if err != nil {
		return nil, err
	}
	key, err := pki.DecodeKey(pem)
	if err != nil {
		return nil, err
	}
	chain, err := pki.ParseChain(der)
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(chain[0].PublicKey) {
		return nil, errs.E(errs.Corrupt, "unseal CA", "the key does not match the certificate")
	}
	return &pki.Authority{Key: key, Chain: chain}, nil
}

// SealAuthorities seals the keys of a new node CA and slice CA, and returns their record.
func SealAuthorities(kek seal.KEK, cluster string, nodes, slices *pki.Authority) (SealedAuthorities, error) {
	s := SealedAuthorities{ClusterID: cluster, Chain: pki.DER(nodes.Chain), SliceCA: slices.Cert().Raw}
	for _, x := range []struct {
		a       *pki.Authority
		context []string
		box     *seal.Box
	}{{nodes, CAContext(cluster), &s.Key}, {slices, SliceCAContext(cluster), &s.SliceKey}} {
		pem, err := pki.EncodeKey(x.a.Key)
		if err != nil {
			return s, err
		}
		if *x.box, err = kek.Seal(pem, x.context...); err != nil {
			return s, err
		}
	}
	return s, nil
}

// syncFrom loads the CAs from the cluster record and saves them to disk. It saves them again when their keys have
// been resealed, because the key-encryption key that opens the old copy will be deleted. It ignores a record that is
// older than the copy on disk. The replica sees such records while it is catching up with the log.
func (i *Issuer) syncFrom(c identity.Cluster) error {
	i.mu.Lock()
	k := i.known
	recordIsOlder := k.generation > c.Generation
	i.mu.Unlock()
	s := SealedAuthorities{
		ClusterID: c.ID, Chain: c.Chain, Key: c.CAKey, SliceCA: c.SliceCA, SliceKey: c.SliceKey,
		Generation: c.Generation, Former: c.FormerCAs,
	}
	unchanged := k.generation == c.Generation && k.kekIDs == s.kekIDs()
	if k.nodes != nil && k.id == c.ID && (recordIsOlder || unchanged) {
		return nil
	}
	a, err := openAuthorities(i.keys, s)
	if err != nil {
		return err
	}
	if err := i.dir.SaveRevoked(pki.Revoked{Generation: c.Generation, Keys: c.Revoked}); err != nil {
		return err
	}
	if err := i.dir.SaveRoots(pki.Roots(a.nodes.Chain)); err != nil {
		return err
	}
	if err := s.Save(i.dir); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.known = a
	return nil
}

// Save writes the sealed CAs to a node's directory.
func (s *SealedAuthorities) Save(dir pki.NodeDir) error {
	data, err := json.Marshal(s)
	if err != nil {
		return errs.E(errs.Internal, "write CA file", "%w", err)
	}
	return errs.Classify(errs.Internal, "write CA file", fsx.WriteFileAtomic(dir.Path(authorityFile), data, 0o600))
}

// Certificate returns the node's own certificate. It is called for every TLS handshake.
func (i *Issuer) Certificate() (*tls.Certificate, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.chain == nil {
		return nil, errs.E(errs.Unavailable, "choose certificate", "this node has no certificate yet")
	}
	return pki.TLSCertificate(i.key, i.chain), nil
}

// RenewIfDue issues a new certificate for this node if a renewal is due, and returns the time of the next renewal. A
// renewal is due if the current certificate has used up two thirds of its lifetime, does not cover addrs, or was
// issued by a CA that has been replaced.
func (i *Issuer) RenewIfDue(addrs []netip.Addr, now time.Time) (next time.Time, err error) {
	i.mu.Lock()
	known, chain := i.known, i.chain
	i.mu.Unlock()
	if chain != nil && now.Before(pki.RenewAt(chain[0])) && now.After(chain[0].NotBefore) && coversAddresses(chain[0], addrs) && !i.issuedByFormerCA(known, chain) {
		return pki.RenewAt(chain[0]), nil
	}
	if known.nodes == nil {
		return time.Time{}, errNoCA()
	}
	if chain, err = IssueNode(known.nodes, pki.NodeNames{Name: i.node, Control: true, Addresses: addrs}, &i.key.PublicKey, now); err != nil {
		return time.Time{}, err
	}
	return pki.RenewAt(chain[0]), i.SetCertificate(chain)
}

// SetCertificate saves chain as this node's own certificate and starts using it.
func (i *Issuer) SetCertificate(chain []*x509.Certificate) error {
	if err := i.dir.SaveChain(chain); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.chain = chain
	return nil
}

// Expiry returns the expiry time of the node's own certificate, or the zero time if it has none.
func (i *Issuer) Expiry() time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.chain == nil {
		return time.Time{}
	}
	return i.chain[0].NotAfter
}

// Authority returns the fingerprint of the CA that issued this node's certificate.
func (i *Issuer) Authority() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return pki.AuthorityOf(i.chain)
}

// Generation returns the generation of the CAs that this node has loaded.
func (i *Issuer) Generation() uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.known.generation
}

// issuedByFormerCA reports whether chain was issued by a CA that has since been replaced by known.nodes. It returns
// false if the issuing CA is trusted but is not listed in known. That CA may be newer than known.nodes, and this
// replica may not have received its record yet.
func (i *Issuer) issuedByFormerCA(known authorities, chain []*x509.Certificate) bool {
	issuerKey := pki.AuthorityOf(chain)
	if known.nodes == nil || issuerKey == pki.CertFingerprint(known.nodes.Cert()) {
		return false
	}
	return i.dir.Trusts(chain) != nil || slices.ContainsFunc(known.former, func(f formerAuthority) bool { return f.key == issuerKey })
}

func coversAddresses(c *x509.Certificate, addrs []netip.Addr) bool {
	for _, a := range addrs {
		if c.VerifyHostname(a.String()) != nil {
			return false
		}
	}
	return true
}

// Issue issues a node certificate and returns its chain: leaf, intermediate, root.
func (i *Issuer) Issue(n pki.NodeNames, key *ecdsa.PublicKey, now time.Time) ([]*x509.Certificate, error) {
	i.mu.Lock()
	a := i.known.nodes
	i.mu.Unlock()
	if a == nil {
		return nil, errNoCA()
	}
	return IssueNode(a, n, key, now)
}

// IssueNode is like Issuer.Issue, but uses the given CA.
func IssueNode(a *pki.Authority, n pki.NodeNames, key *ecdsa.PublicKey, now time.Time) ([]*x509.Certificate, error) {
	leaf, err := a.IssueNode(n, key, now)
	if err != nil {
		return nil, err
	}
	return append([]*x509.Certificate{leaf}, a.Chain...), nil
}

// sliceCA returns the slice CA for a run that was submitted at the given log index. That is the CA that was current
// at submission, because all slices of a run must trust the same CA.
func (i *Issuer) sliceCA(submitted uint64) (*pki.Authority, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.known.slice == nil {
		return nil, errNoCA()
	}
	for _, f := range i.known.former {
		if submitted < f.until {
			return f.slice, nil
		}
	}
	return i.known.slice, nil
}

func errNoCA() error {
	return errs.E(errs.Unavailable, "issue certificate", "this control node has not received the cluster's CA yet").WithHint("try again in a moment")
}

// IssueSlice issues the edge certificate for one attempt of a slice. It also returns the slice CA's certificate,
// which is the same for all slices of a run. submitted is the log index at which the run was submitted. IssueSlice
// returns Unavailable until this replica has the CA.
func (i *Issuer) IssueSlice(b *barn.Barn, id pki.SliceID, submitted uint64, key crypto.PublicKey, life time.Duration) (cert, ca *x509.Certificate, err error) {
	if err := i.Sync(b); err != nil {
		return nil, nil, err
	}
	a, err := i.sliceCA(submitted)
	if err != nil {
		return nil, nil, err
	}
	if cert, err = a.IssueSlice(id, key, time.Now(), life); err != nil {
		return nil, nil, err
	}
	return cert, a.Cert(), nil
}

// Sync loads the CAs from Barn, if this replica has received them. Sync is needed because a replica that has just
// joined can become the leader before its background loops have loaded the CAs.
func (i *Issuer) Sync(b *barn.Barn) error {
	i.syncMu.Lock() // lock before taking the view, so that an older view cannot overwrite a newer one
	defer i.syncMu.Unlock()
	v, err := b.View(context.Background(), barn.Stale)
	if err != nil {
		return err
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil || !ok {
		return err
	}
	return i.syncFrom(c)
}

// Revoked returns the list of revoked CAs, which is sent to a node with each certificate.
func (i *Issuer) Revoked() (*v1.RevokedAuthorities, error) {
	r, err := i.dir.Revoked()
	return &v1.RevokedAuthorities{Generation: r.Generation, Keys: r.Keys}, err
}

// SealedKey points to a sealed key in the cluster record, and holds the context to which it is bound.
type SealedKey struct {
	Box     *seal.Box
	Context []string
}

// SealedKeys returns all sealed keys of a cluster record, so that the caller can reseal them in place.
func SealedKeys(c *identity.Cluster) []SealedKey {
	all := []SealedKey{{&c.CAKey, CAContext(c.ID)}, {&c.SliceKey, SliceCAContext(c.ID)}}
	for i := range c.FormerCAs {
		all = append(all, SealedKey{&c.FormerCAs[i].SliceKey, SliceCAContext(c.ID)})
	}
	return all
}
