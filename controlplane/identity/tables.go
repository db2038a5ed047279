package identity

import (
	"bytes"
	"net/netip"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/trust/seal"
)

// Barn keys and key prefixes of this package's tables.
const (
	clusterKey       = "/cluster"
	prefixesKey      = "/cluster/prefixes"
	nodePrefix       = "/nodes/"
	revocationPrefix = "/revoked/"
	herdPrefix       = "/herds/"
	tokenPrefix      = "/tokens/"
	keyPrefix        = "/keys/"

	operatorPrefix = "/operators/"

	machinePrefix = "/machines/"
	pendingPrefix = "/pending/"
)

// ClusterKey is the Barn key of the cluster record. It is exported for watchers.
const ClusterKey = clusterKey

// Cluster is the record of cluster-wide settings and keys. It is created at bootstrap.
type Cluster struct {
	Name          string       `json:"name"`
	ID            string       `json:"id"`
	Prefix        netip.Prefix `json:"prefix"` // ULA /48
	BootstrapTime time.Time    `json:"founded"`
	BootstrapNode string       `json:"founder"`  // name of the bootstrapping node
	Request       string       `json:"request"`  // request ID of the bootstrap
	KEK           string       `json:"kek"`      // ID of the key-encryption key that seals new values
	Operator      string       `json:"operator"` // key fingerprint of the operator who bootstrapped the cluster
	OperatorName  string       `json:"operator_name"`
	Chain         [][]byte     `json:"chain"`        // DER: intermediate, root
	CAKey         seal.Box     `json:"ca_key"`       // PKCS #8 PEM of the intermediate's key
	SliceCA       []byte       `json:"slice_ca"`     // DER
	SliceKey      seal.Box     `json:"slice_ca_key"` // PKCS #8 PEM

	// Generation increases whenever a CA is added or revoked, so that nodes can tell when they need to update their
	// CAs. It is 0 for the initial CAs.
	Generation uint64     `json:"generation,omitempty"`
	FormerCAs  []FormerCA `json:"former,omitempty"`  // oldest first
	Revoked    []string   `json:"revoked,omitempty"` // key fingerprints of revoked intermediates and given-up control nodes
	Rotation   Rotation   `json:"rotation,omitzero"`
	Revision   uint64     `json:"-"` // log index of the last change
}

// Node is a node's admission record. It does not include runtime state such as the session, resources or drain
// status.
type Node struct {
	Name       string       `json:"name"`
	Role       string       `json:"role"`                // control, worker, control+worker
	Key        string       `json:"key"`                 // fingerprint
	Prefix     netip.Prefix `json:"prefix"`              // /64 of the cluster's /48
	WireGuard  []byte       `json:"wireguard_key"`       // public, 32 bytes
	Addresses  []string     `json:"addresses"`           // without port
	APIPort    uint16       `json:"api_port,omitempty"`  // control nodes only
	RaftPort   uint16       `json:"raft_port,omitempty"` // control nodes only
	RaftID     string       `json:"raft_id,omitempty"`   // control nodes only: <name>-<generation>
	Generation string       `json:"generation"`          // generation of the state disk
	Joined     time.Time    `json:"joined"`
	Token      string       `json:"token,omitempty"`     // ID of the token that admitted the node
	Retired    bool         `json:"retired,omitempty"`   // removed from the quorum
	Authority  string       `json:"authority,omitempty"` // fingerprint of the CA that issued the node's certificate; empty for the initial CA
	CA         string       `json:"ca,omitempty"`        // fingerprint of the root that the node was booted with; empty for the initial root
	FirstCA    string       `json:"first_ca,omitempty"`  // fingerprint of the root on the node's disk: the value of CA when the node joined or first reported it
	Revision   uint64       `json:"-"`                   // log index of the last change
}

// Control reports whether the node's role includes running a control plane replica.
func (n Node) Control() bool { return n.Role == "control" || n.Role == "control+worker" }

// Member reports whether the node belongs to the Raft group.
func (n Node) Member() bool { return n.Control() && !n.Retired }

// Worker reports whether slices may be placed on the node.
func (n Node) Worker() bool { return n.Role == "worker" || n.Role == "control+worker" }

// Revocation permanently invalidates a key, including all certificates that were issued for it.
type Revocation struct {
	Node   string    `json:"node"`
	Time   time.Time `json:"time"`
	Reason string    `json:"why"`
}

// Herd is a tenant. Its quota limits the total resources that its slices request. A value of 0 means no limit for
// that resource.
type Herd struct {
	Name     string `json:"name"`
	MilliCPU int64  `json:"milli_cpu,omitempty"`
	Memory   int64  `json:"memory,omitempty"` // bytes
	Disk     int64  `json:"disk,omitempty"`   // bytes
	Revision uint64 `json:"-"`                // log index of the last change
	// Named limits other resources, such as gpu. Replicas of release 0.1 do not support this field.
	Named map[string]int64 `json:"named,omitempty"`
	// StorageQuota limits the total size of the herd's blobs in bytes, from state version 3 on.
	StorageQuota int64 `json:"stored,omitempty"`
}

// Token is a single-use join token for one node. Its credential has the form "rt_<id>_<secret>" and is not stored.
type Token struct {
	ID      string    `json:"id"`
	Hash    []byte    `json:"hash"` // SHA-256 of the secret
	Node    string    `json:"node"`
	Role    string    `json:"role"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by"`
	Used    time.Time `json:"used,omitzero"`
	UsedBy  string    `json:"used_by,omitempty"` // fingerprint of the admitted key
	Revoked bool      `json:"revoked,omitempty"`
	Machine string    `json:"machine,omitempty"` // ID of the machine for which the token was created
	Key     string    `json:"key,omitempty"`     // for an attestation ticket: the only node key that may join with it
}

// State returns "unused", "used", "expired" or "revoked", as of now.
func (t Token) State(now time.Time) string {
	switch {
	case !t.Used.IsZero():
		return "used"
	case t.Revoked:
		return "revoked"
	case now.After(t.Expires):
		return "expired"
	}
	return "unused"
}

// Key is an API key. It belongs to one herd, except for the key of a netboot service, which has no herd. Its
// credential has the form "rk_<id>_<secret>" and is not stored.
type Key struct {
	ID      string    `json:"id"`
	Hash    []byte    `json:"hash"` // SHA-256 of the secret
	Herd    string    `json:"herd"`
	Role    string    `json:"role"`              // viewer, runner, admin, netboot
	Account string    `json:"account,omitempty"` // the service account that owns it, if any
	Name    string    `json:"name,omitempty"`
	By      string    `json:"by"`
	Parent  string    `json:"parent,omitempty"` // the ID of the key that created it, from state version 6 on; see keyparent.go
	Created time.Time `json:"created"`
	Renewed time.Time `json:"renewed,omitzero"` // when Expires was set; zero if that was before state version 5
	Expires time.Time `json:"expires"`
	Revoked bool      `json:"revoked,omitempty"`

	IdleDays int `json:"idle_days,omitempty"` // from state version 6 on; see bootkey.go
}

// ReadCluster returns the cluster record, or false if the cluster has not been bootstrapped.
func ReadCluster(r barn.Reader) (Cluster, bool, error) {
	v, ok := r.Get(clusterKey)
	if !ok {
		return Cluster{}, false, nil
	}
	c, err := barn.Decode[Cluster](clusterKey, v)
	c.Revision = v.Rev
	return c, err == nil, err
}

// ClusterRecord returns the encoded cluster record, or nil if the cluster has not been bootstrapped.
func ClusterRecord(r barn.Reader) []byte {
	v, _ := r.Get(clusterKey)
	return v.Data
}

// ReadNode returns a node's admission record.
func ReadNode(r barn.Reader, name string) (Node, bool, error) {
	v, ok := r.Get(nodePrefix + name)
	if !ok {
		return Node{}, false, nil
	}
	n, err := barn.Decode[Node](nodePrefix+name, v)
	n.Revision = v.Rev
	return n, err == nil, err
}

// Nodes returns all admitted nodes, sorted by name.
func Nodes(r barn.Reader) ([]Node, error) {
	return listWithRevisions(r, nodePrefix, func(n *Node, rev uint64) { n.Revision = rev })
}

// FirstNodes returns the first n nodes in name order, without their revisions. It does not decode the remaining
// nodes.
func FirstNodes(r barn.Reader, n int) ([]Node, error) {
	return listMatching[Node](r, nodePrefix, func([]byte) bool {
		n--
		return n >= 0
	})
}

// ControlNodes returns the control nodes in name order, without their revisions. It does not decode the records of
// workers.
func ControlNodes(r barn.Reader) ([]Node, error) {
	return listMatching[Node](r, nodePrefix, func(text []byte) bool {
		_, role, _ := bytes.Cut(text, []byte(`"role":"`))
		return bytes.HasPrefix(role, []byte("control"))
	})
}

// ReadHerd returns a herd.
func ReadHerd(r barn.Reader, name string) (Herd, bool, error) {
	v, ok := r.Get(herdPrefix + name)
	if !ok {
		return Herd{}, false, nil
	}
	h, err := barn.Decode[Herd](herdPrefix+name, v)
	h.Revision = v.Rev
	return h, err == nil, err
}

// Herds returns all herds, sorted by name.
func Herds(r barn.Reader) ([]Herd, error) {
	return listWithRevisions(r, herdPrefix, func(h *Herd, rev uint64) { h.Revision = rev })
}

// ReadToken returns a token.
func ReadToken(r barn.Reader, id string) (Token, bool, error) {
	return barn.Get[Token](r, tokenPrefix+id)
}

// Tokens returns all stored tokens, sorted by ID.
func Tokens(r barn.Reader) ([]Token, error) { return barn.List[Token](r, tokenPrefix) }

// ReadKey returns an API key.
func ReadKey(r barn.Reader, id string) (Key, bool, error) { return barn.Get[Key](r, keyPrefix+id) }

// Keys returns all stored API keys, sorted by ID.
func Keys(r barn.Reader) ([]Key, error) { return barn.List[Key](r, keyPrefix) }

// KeysOf returns the API keys of one herd, sorted by ID.
func KeysOf(r barn.Reader, herd string) ([]Key, error) {
	needle := []byte(`"herd":"` + herd + `"`)
	return listMatching[Key](r, keyPrefix, func(text []byte) bool { return bytes.Contains(text, needle) })
}

// Revoked returns the revocation record for a key fingerprint, if there is one.
func Revoked(r barn.Reader, fingerprint string) (Revocation, bool, error) {
	return barn.Get[Revocation](r, revocationPrefix+fingerprint)
}

// listWithRevisions is like barn.List, but also passes each record and the revision of its key to setRevision.
func listWithRevisions[T any](r barn.Reader, prefix string, setRevision func(*T, uint64)) (out []T, err error) {
	for key, v := range barn.Scan(r, prefix) {
		t, err := barn.Decode[T](key, v)
		if err != nil {
			return out, err
		}
		setRevision(&t, v.Rev)
		out = append(out, t)
	}
	return out, nil
}

// listMatching decodes only those records under prefix whose raw JSON passes the filter mayMatch. Handlers scan
// tokens and keys whenever they create one, and decoding every record would dominate the cost.
func listMatching[T any](r barn.Reader, prefix string, mayMatch func(text []byte) bool) ([]T, error) {
	var out []T
	var err error
	r.Range(prefix, func(key string, v barn.Value) bool {
		if !mayMatch(v.Data) {
			return true
		}
		var t T
		if t, err = barn.Decode[T](key, v); err == nil {
			out = append(out, t)
		}
		return err == nil
	})
	return out, err
}

// expiryScanLimit is the number of records that one command scans for expired entries.
const expiryScanLimit = 32

// expiryCandidates returns records that may have expired before the given time. It scans up to expiryScanLimit
// records, starting at id and wrapping around. IDs are random, so successive commands eventually cover all records,
// and the cost of a command does not depend on the number of records. At state version 1 it scans every record, to
// match release 0.1.
func expiryCandidates[T any](tx *barn.Tx, prefix, id string, before time.Time) (candidates []T, err error) {
	mayMatch := mayExpireBefore(before)
	if !tx.Has(feature.BoundedExpiry) {
		return listMatching[T](tx, prefix, mayMatch)
	}
	remaining := expiryScanLimit
	visit := func(key string, v barn.Value) bool {
		if remaining--; remaining < 0 || !strings.HasPrefix(key, prefix) {
			return false
		}
		if mayMatch(v.Data) {
			var r T
			if r, err = barn.Decode[T](key, v); err == nil {
				candidates = append(candidates, r)
			}
		}
		return err == nil
	}
	tx.RangeFrom(prefix+id, "", visit)
	if remaining > 0 && err == nil {
		tx.RangeFrom(prefix, prefix+id, visit)
	}
	return candidates, err
}

// mayExpireBefore returns a filter for listMatching. The filter accepts all records that expired before t, and may
// also accept those that expire up to about a day later.
func mayExpireBefore(t time.Time) func(text []byte) bool {
	// Timestamps are stored in RFC 3339 format with the proposer's UTC offset, which is less than a day.
	const layout = "2006-01-02T15:04:05"
	limit := []byte(t.UTC().AddDate(0, 0, 1).Format(layout))
	return func(text []byte) bool {
		_, expires, ok := bytes.Cut(text, []byte(`"expires":"`)) // cannot match inside a value, where quotes are escaped
		return !ok || len(expires) < len(layout) || bytes.Compare(expires[:len(layout)], limit) <= 0
	}
}
