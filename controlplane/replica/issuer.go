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
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/seal"
)

// Issuer holds the cluster's authorities on a control node and the node's own certificate.
//
// The authorities come from Barn, sealed, and are kept sealed on the state disk too: after
// a weekend off, every certificate of the cluster has expired, and Raft cannot begin before
// control nodes have new ones.
type Issuer struct {
	dir  pki.NodeDir
	keys *seal.Ring
	key  *ecdsa.PrivateKey // the node's
	node string

	learning sync.Mutex // see Learn

	mu    sync.Mutex
	known authorities
	chain []*x509.Certificate // the node's own
}

// authorities are those of one generation of the cluster's record.
type authorities struct {
	id         string // of the cluster
	generation uint64
	sealed     string         // ids of the keys that seal them on the disk
	nodes      *pki.Authority // nil until known
	slice      *pki.Authority
	former     []formerAuthority // oldest first
}

// formerAuthority signs slices of runs that were submitted before it was replaced.
type formerAuthority struct {
	key   string // fingerprint of the nodes' authority of that time
	until uint64 // log index
	slice *pki.Authority
}

// CAContext is what the sealed key of the nodes' authority is bound to.
func CAContext(cluster string) []string { return []string{"authority", cluster, "nodes"} }

// SliceCAContext is CAContext for the slices' authority.
func SliceCAContext(cluster string) []string { return []string{"authority", cluster, "slices"} }

const authorityFile = "authority.json"

// SealedAuthorities is the file, and a part of the cluster's record.
type SealedAuthorities struct {
	ClusterID string   `json:"cluster_id"`
	Chain     [][]byte `json:"chain"`
	Key       seal.Box `json:"key"`
	SliceCA   []byte   `json:"slice_ca"`
	SliceKey  seal.Box `json:"slice_key"`

	Generation uint64            `json:"generation,omitempty"`
	Former     []identity.Former `json:"former,omitempty"`
}

// sealedWith has the ids of the keys that seal it, one for each box.
func (s *SealedAuthorities) sealedWith() string {
	ids := []string{s.Key.KEK, s.SliceKey.KEK}
	for _, f := range s.Former {
		ids = append(ids, f.SliceKey.KEK)
	}
	return strings.Join(ids, " ")
}

// NewIssuer reads what the node has on its disk.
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
		return nil, errs.E(errs.Internal, "read authorities", "%w", err)
	}
	var s SealedAuthorities
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, errs.E(errs.Corrupt, "read authorities", "%w", err)
	}
	i.known, err = openAuthorities(keys, s)
	return i, err
}

// openAuthorities unseals what s holds.
func openAuthorities(keys *seal.Ring, s SealedAuthorities) (a authorities, err error) {
	a.id, a.generation, a.sealed = s.ClusterID, s.Generation, s.sealedWith()
	if a.nodes, err = UnsealAuthority(keys, s.Key, CAContext(s.ClusterID), s.Chain); err != nil {
		return a, errs.Wrap("open the nodes' authority", err)
	}
	if a.slice, err = UnsealAuthority(keys, s.SliceKey, SliceCAContext(s.ClusterID), [][]byte{s.SliceCA}); err != nil {
		return a, errs.Wrap("open the slices' authority", err)
	}
	for _, f := range s.Former {
		slice, err := UnsealAuthority(keys, f.SliceKey, SliceCAContext(s.ClusterID), [][]byte{f.SliceCA})
		if err != nil {
			return a, errs.Wrap("open a former authority of slices", err)
		}
		a.former = append(a.former, formerAuthority{key: f.Key, until: f.Until, slice: slice})
	}
	return a, nil
}

// opener is a key-encryption key, or several.
type opener interface {
	Open(b seal.Box, context ...string) ([]byte, error)
}

// UnsealAuthority opens the key of an authority, and checks that it belongs to the chain der.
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
		return nil, errs.E(errs.Corrupt, "open authority", "its key and certificate do not belong together")
	}
	return &pki.Authority{Key: key, Chain: chain}, nil
}

// SealAuthorities makes the record of two new authorities.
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

// learn takes the authorities from the cluster's record, and keeps them on the disk: again when another key seals them,
// because the former one will be deleted. A record that is older than what the disk has is that of a replica that
// catches up.
func (i *Issuer) learn(c identity.Cluster) error {
	i.mu.Lock()
	k := i.known
	older := k.generation > c.Generation
	i.mu.Unlock()
	s := SealedAuthorities{
		ClusterID: c.ID, Chain: c.Chain, Key: c.CAKey, SliceCA: c.SliceCA, SliceKey: c.SliceKey,
		Generation: c.Generation, Former: c.Former,
	}
	same := k.generation == c.Generation && k.sealed == s.sealedWith()
	if k.nodes != nil && k.id == c.ID && (older || same) {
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

// Save writes the authorities to a node's folder.
func (s *SealedAuthorities) Save(dir pki.NodeDir) error {
	data, err := json.Marshal(s)
	if err != nil {
		return errs.E(errs.Internal, "write authorities", "%w", err)
	}
	if err := fsx.WriteFileAtomic(dir.Path(authorityFile), data, 0o600); err != nil {
		return errs.E(errs.Internal, "write authorities", "%w", err)
	}
	return nil
}

// Certificate is the node's own, for every handshake.
func (i *Issuer) Certificate() (*tls.Certificate, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.chain == nil {
		return nil, errs.E(errs.Unavailable, "choose certificate", "this node has none yet")
	}
	return pki.TLSCertificate(i.key, i.chain), nil
}

// Own issues this node's own certificate if it is due (two thirds of the present one's life are over, it does not
// name addrs, or it comes from an authority that was replaced), and reports when the next is.
func (i *Issuer) Own(addrs []netip.Addr, now time.Time) (next time.Time, err error) {
	i.mu.Lock()
	known, chain := i.known, i.chain
	i.mu.Unlock()
	if chain != nil && now.Before(pki.RenewAt(chain[0])) && now.After(chain[0].NotBefore) && names(chain[0], addrs) && !i.replaced(known, chain) {
		return pki.RenewAt(chain[0]), nil
	}
	if known.nodes == nil {
		return time.Time{}, noAuthority()
	}
	if chain, err = IssueNode(known.nodes, pki.NodeNames{Name: i.node, Control: true, Addresses: addrs}, &i.key.PublicKey, now); err != nil {
		return time.Time{}, err
	}
	return pki.RenewAt(chain[0]), i.Take(chain)
}

// Take makes chain this node's own certificate.
func (i *Issuer) Take(chain []*x509.Certificate) error {
	if err := i.dir.SaveChain(chain); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.chain = chain
	return nil
}

// Ends is when the node's own certificate ends; zero if it has none.
func (i *Issuer) Ends() time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.chain == nil {
		return time.Time{}
	}
	return i.chain[0].NotAfter
}

// Authority is the fingerprint of what issued this node's own certificate.
func (i *Issuer) Authority() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return pki.AuthorityOf(i.chain)
}

// Generation is that of the authorities that this node knows.
func (i *Issuer) Generation() uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.known.generation
}

// replaced reports whether a chain comes from an authority in whose place the known one is. If it comes from an
// Authority that this node does not know, that may be a later one, whose record has not arrived yet.
func (i *Issuer) replaced(known authorities, chain []*x509.Certificate) bool {
	from := pki.AuthorityOf(chain)
	if known.nodes == nil || from == pki.CertFingerprint(known.nodes.Cert()) {
		return false
	}
	return i.dir.Trusts(chain) != nil || slices.ContainsFunc(known.former, func(f formerAuthority) bool { return f.key == from })
}

func names(c *x509.Certificate, addrs []netip.Addr) bool {
	for _, a := range addrs {
		if c.VerifyHostname(a.String()) != nil {
			return false
		}
	}
	return true
}

// Issue makes a node's certificate chain: leaf, intermediate, root.
func (i *Issuer) Issue(n pki.NodeNames, key *ecdsa.PublicKey, now time.Time) ([]*x509.Certificate, error) {
	i.mu.Lock()
	a := i.known.nodes
	i.mu.Unlock()
	if a == nil {
		return nil, noAuthority()
	}
	return IssueNode(a, n, key, now)
}

// IssueNode is Issuer.Issue by a given authority.
func IssueNode(a *pki.Authority, n pki.NodeNames, key *ecdsa.PublicKey, now time.Time) ([]*x509.Certificate, error) {
	leaf, err := a.IssueNode(n, key, now)
	if err != nil {
		return nil, err
	}
	return append([]*x509.Certificate{leaf}, a.Chain...), nil
}

// slices is the authority for the slices of a run that was submitted at a log index: the present one, or that of the
// time, because all slices of a run trust the same.
func (i *Issuer) slices(submitted uint64) (*pki.Authority, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.known.slice == nil {
		return nil, noAuthority()
	}
	for _, f := range i.known.former {
		if submitted < f.until {
			return f.slice, nil
		}
	}
	return i.known.slice, nil
}

func noAuthority() error {
	return errs.E(errs.Unavailable, "issue certificate", "this control node has not received the cluster's authority yet").WithHint("try again in a moment")
}

// IssueSlice makes the edge certificate of one attempt of a slice, and returns it with the
// slice authority's own, which is the same for all slices of a run. submitted is the log index at which the run was.
// Unavailable until this replica holds the authority.
func (i *Issuer) IssueSlice(b *barn.Barn, id pki.SliceID, submitted uint64, key crypto.PublicKey, life time.Duration) (cert, ca *x509.Certificate, err error) {
	if err := i.Learn(b); err != nil {
		return nil, nil, err
	}
	a, err := i.slices(submitted)
	if err != nil {
		return nil, nil, err
	}
	if cert, err = a.IssueSlice(id, key, time.Now(), life); err != nil {
		return nil, nil, err
	}
	return cert, a.Cert(), nil
}

// Learn takes the authorities over from Barn, if this replica has them by now. A replica
// that has just joined may lead before its loops have looked.
func (i *Issuer) Learn(b *barn.Barn) error {
	i.learning.Lock() // before the view: a later one must not be followed by an earlier one
	defer i.learning.Unlock()
	v, err := b.View(context.Background(), barn.Stale)
	if err != nil {
		return err
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil || !ok {
		return err
	}
	return i.learn(c)
}

// Revoked is what a node is told with each certificate.
func (i *Issuer) Revoked() (*v1.RevokedAuthorities, error) {
	r, err := i.dir.Revoked()
	return &v1.RevokedAuthorities{Generation: r.Generation, Keys: r.Keys}, err
}

// SealedKey is a key in the cluster's record, and what it is bound to.
type SealedKey struct {
	Box     *seal.Box
	Context []string
}

// SealedKeys lists all sealed keys of a record, to be changed there.
func SealedKeys(c *identity.Cluster) []SealedKey {
	all := []SealedKey{{&c.CAKey, CAContext(c.ID)}, {&c.SliceKey, SliceCAContext(c.ID)}}
	for i := range c.Former {
		all = append(all, SealedKey{&c.Former[i].SliceKey, SliceCAContext(c.ID)})
	}
	return all
}
