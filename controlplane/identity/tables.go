package identity

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

// Reader is the state to read from: a barn.View or, in a handler, a *barn.Tx.
type Reader interface {
	Get(key string) (barn.Value, bool)
	Range(prefix string, fn func(key string, v barn.Value) bool)
}

// Keys of the tables.
const (
	clusterKey  = "/cluster"
	prefixesKey = "/cluster/prefixes"
	nodePrefix  = "/nodes/"
	revPrefix   = "/revoked/"
	herdPrefix  = "/herds/"
	tokenPrefix = "/tokens/"
	keyPrefix   = "/keys/"

	operatorPrefix = "/operators/"

	machinePrefix = "/machines/"
	pendingPrefix = "/pending/"
)

// ClusterKey is the key of the cluster's record, for whoever watches it.
const ClusterKey = clusterKey

// Cluster is what is true of the whole cluster since its founding.
type Cluster struct {
	Name         string       `json:"name"`
	ID           string       `json:"id"`
	Prefix       netip.Prefix `json:"prefix"` // ULA /48
	Founded      time.Time    `json:"founded"`
	Founder      string       `json:"founder"`  // node
	Request      string       `json:"request"`  // request id of the bootstrap
	KEK          string       `json:"kek"`      // id of the key-encryption key, which seals everything new
	Operator     string       `json:"operator"` // fingerprint of the founding operator's key
	OperatorName string       `json:"operator_name"`
	Chain        [][]byte     `json:"chain"`        // DER: intermediate, root
	CAKey        seal.Box     `json:"ca_key"`       // PKCS #8 PEM of the intermediate's key
	SliceCA      []byte       `json:"slice_ca"`     // DER
	SliceKey     seal.Box     `json:"slice_ca_key"` // PKCS #8 PEM

	// Generation grows with what every node has to hear: new authorities, and revoked ones. 0: the first ones.
	Generation uint64   `json:"generation,omitempty"`
	Former     []Former `json:"former,omitempty"`  // oldest first
	Revoked    []string `json:"revoked,omitempty"` // fingerprints of former intermediates' keys
	Rotation   Rotation `json:"rotation,omitzero"`
	Revision   uint64   `json:"-"` // log index of the last change
}

// Node is a node's admission record. What changes while it lives (session, resources,
// drain) is not here.
type Node struct {
	Name       string       `json:"name"`
	Role       string       `json:"role"`                // control, worker, control+worker
	Key        string       `json:"key"`                 // fingerprint
	Prefix     netip.Prefix `json:"prefix"`              // /64 of the cluster's /48
	WireGuard  []byte       `json:"wireguard_key"`       // public, 32 bytes
	Addresses  []string     `json:"addresses"`           // without port
	APIPort    uint16       `json:"api_port,omitempty"`  // of control nodes
	RaftPort   uint16       `json:"raft_port,omitempty"` // of control nodes
	RaftID     string       `json:"raft_id,omitempty"`   // of control nodes: name-generation
	Generation string       `json:"generation"`          // of the state disk
	Joined     time.Time    `json:"joined"`
	Token      string       `json:"token,omitempty"`     // id of the token that admitted it
	Retired    bool         `json:"retired,omitempty"`   // taken out of the quorum
	Authority  string       `json:"authority,omitempty"` // fingerprint of what issued its certificate; empty: the cluster's first
	CA         string       `json:"ca,omitempty"`        // fingerprint of the root that it was booted with; empty: the cluster's first
	FirstCA    string       `json:"first_ca,omitempty"`  // CA when it joined, or reported it first: that of its disk
	Revision   uint64       `json:"-"`                   // log index of the last change
}

// Control reports whether a control-plane replica belongs on the node.
func (n Node) Control() bool { return n.Role == "control" || n.Role == "control+worker" }

// Member reports whether the node belongs to the Raft group.
func (n Node) Member() bool { return n.Control() && !n.Retired }

// Worker reports whether slices may be placed on the node.
func (n Node) Worker() bool { return n.Role == "worker" || n.Role == "control+worker" }

// Revocation is the end of a key, whatever certificates are out for it.
type Revocation struct {
	Node string    `json:"node"`
	Time time.Time `json:"time"`
	Why  string    `json:"why"`
}

// Herd is a tenant: its quota bounds the sum of what its slices request. Zero dimensions
// have no bound.
type Herd struct {
	Name     string `json:"name"`
	MilliCPU int64  `json:"milli_cpu,omitempty"`
	Memory   int64  `json:"memory,omitempty"` // bytes
	Disk     int64  `json:"disk,omitempty"`   // bytes
	Revision uint64 `json:"-"`                // log index of the last change
	// Named limits other resources, such as gpu. Replicas of the first release do not have it.
	Named map[string]int64 `json:"named,omitempty"`
	// Stored limits the bytes of its blobs, from state version 3 on.
	Stored int64 `json:"stored,omitempty"`
}

// Token admits one node once. Its text is "rt_<id>_<secret>" and is not stored.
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
	Machine string    `json:"machine,omitempty"` // id of the record it was minted for
	Key     string    `json:"key,omitempty"`     // of an attested machine's ticket: the only key that it admits
}

// State is unused, used, expired or revoked at a time.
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

// Key is an API key of one herd, or of a netboot service, which has none. Its text is "rk_<id>_<secret>" and is not stored.
type Key struct {
	ID      string    `json:"id"`
	Hash    []byte    `json:"hash"` // SHA-256 of the secret
	Herd    string    `json:"herd"`
	Role    string    `json:"role"`              // viewer, runner, admin, netboot
	Account string    `json:"account,omitempty"` // the service account that owns it, if any
	Name    string    `json:"name,omitempty"`
	By      string    `json:"by"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	Revoked bool      `json:"revoked,omitempty"`
}

// ReadCluster returns the cluster's record; false before the founding.
func ReadCluster(r Reader) (Cluster, bool, error) {
	v, ok := r.Get(clusterKey)
	if !ok {
		return Cluster{}, false, nil
	}
	c, err := decode[Cluster](clusterKey, v)
	c.Revision = v.Rev
	return c, err == nil, err
}

// ClusterRecord is the cluster's record as it is stored, nil before the founding.
func ClusterRecord(r Reader) []byte {
	v, _ := r.Get(clusterKey)
	return v.Data
}

// ReadNode returns a node's admission record.
func ReadNode(r Reader, name string) (Node, bool, error) {
	v, ok := r.Get(nodePrefix + name)
	if !ok {
		return Node{}, false, nil
	}
	n, err := decode[Node](nodePrefix+name, v)
	n.Revision = v.Rev
	return n, err == nil, err
}

// Nodes returns every admitted node, by name.
func Nodes(r Reader) ([]Node, error) {
	return list(r, nodePrefix, func(n *Node, rev uint64) { n.Revision = rev })
}

// FirstNodes returns at most n of Nodes, without their revisions. It decodes no others.
func FirstNodes(r Reader, n int) ([]Node, error) {
	return some[Node](r, nodePrefix, func([]byte) bool {
		n--
		return n >= 0
	})
}

// ControlNodes returns those of Nodes that have a replica, without their revisions. It decodes no worker.
func ControlNodes(r Reader) ([]Node, error) {
	return some[Node](r, nodePrefix, func(text []byte) bool { return bytes.Contains(text, []byte(`"role":"control`)) })
}

// NodeOfRaftID returns the node of a member of the Raft group. The id is its name, a hyphen and a generation.
func NodeOfRaftID(r Reader, id string) (Node, bool, error) {
	for i, c := range id {
		if c != '-' {
			continue
		}
		if n, ok, err := ReadNode(r, id[:i]); err != nil || n.RaftID == id {
			return n, ok, err
		}
	}
	return Node{}, false, nil
}

// ReadHerd returns a herd.
func ReadHerd(r Reader, name string) (Herd, bool, error) {
	v, ok := r.Get(herdPrefix + name)
	if !ok {
		return Herd{}, false, nil
	}
	h, err := decode[Herd](herdPrefix+name, v)
	h.Revision = v.Rev
	return h, err == nil, err
}

// Herds returns every herd, by name.
func Herds(r Reader) ([]Herd, error) {
	return list(r, herdPrefix, func(h *Herd, rev uint64) { h.Revision = rev })
}

// ReadToken returns a token.
func ReadToken(r Reader, id string) (Token, bool, error) { return get[Token](r, tokenPrefix+id) }

// Tokens returns every token that is kept, by id.
func Tokens(r Reader) ([]Token, error) { return list[Token](r, tokenPrefix, nil) }

// ReadKey returns an API key.
func ReadKey(r Reader, id string) (Key, bool, error) { return get[Key](r, keyPrefix+id) }

// Keys returns every API key that is kept, by id.
func Keys(r Reader) ([]Key, error) { return list[Key](r, keyPrefix, nil) }

// KeysOf returns the API keys of one herd, by id.
func KeysOf(r Reader, herd string) ([]Key, error) {
	its := []byte(`"herd":"` + herd + `"`)
	return some[Key](r, keyPrefix, func(text []byte) bool { return bytes.Contains(text, its) })
}

// Revoked returns the revocation of a key by its fingerprint.
func Revoked(r Reader, fingerprint string) (Revocation, bool, error) {
	return get[Revocation](r, revPrefix+fingerprint)
}

func get[T any](r Reader, key string) (T, bool, error) {
	v, ok := r.Get(key)
	if !ok {
		var zero T
		return zero, false, nil
	}
	t, err := decode[T](key, v)
	return t, err == nil, err
}

func list[T any](r Reader, prefix string, each func(*T, uint64)) ([]T, error) {
	var out []T
	var err error
	r.Range(prefix, func(key string, v barn.Value) bool {
		var t T
		if t, err = decode[T](key, v); err != nil {
			return false
		}
		if each != nil {
			each(&t, v.Rev)
		}
		out = append(out, t)
		return true
	})
	return out, err
}

// some decodes the records below a prefix whose text may be of what is looked for. Handlers look
// through tokens and keys each time they make one, and to decode all was most of what that cost.
func some[T any](r Reader, prefix string, may func(text []byte) bool) ([]T, error) {
	var out []T
	var err error
	r.Range(prefix, func(key string, v barn.Value) bool {
		if !may(v.Data) {
			return true
		}
		var t T
		if t, err = decode[T](key, v); err == nil {
			out = append(out, t)
		}
		return err == nil
	})
	return out, err
}

// lookedAt is how many records a command looks at to forget old ones.
const lookedAt = 32

// expired returns records that may have expired before a time, among those that follow the id of a new one. Ids are
// random, so that commands get to all of them, and none costs more because of how many there are. In a cluster
// of state version 1 it looks at every record, as the first release does.
func expired[T any](tx *barn.Tx, prefix, id string, before time.Time) (old []T, err error) {
	may := expiredBefore(before)
	if tx.StateVersion() < 2 {
		return some[T](tx, prefix, may)
	}
	left := lookedAt
	look := func(key string, v barn.Value) bool {
		if left--; left < 0 || !strings.HasPrefix(key, prefix) {
			return false
		}
		if may(v.Data) {
			var r T
			if r, err = decode[T](key, v); err == nil {
				old = append(old, r)
			}
		}
		return err == nil
	}
	tx.RangeFrom(prefix+id, "", look)
	if left > 0 && err == nil {
		tx.RangeFrom(prefix, prefix+id, look)
	}
	return old, err
}

// expiredBefore returns for some which records may have expired before a time: all that have, and
// those of about a day after it.
func expiredBefore(t time.Time) func(text []byte) bool {
	// Times are written as RFC 3339 with the offset of whoever made them, which is below a day.
	const form = "2006-01-02T15:04:05"
	limit := []byte(t.UTC().AddDate(0, 0, 1).Format(form))
	return func(text []byte) bool {
		_, expires, ok := bytes.Cut(text, []byte(`"expires":"`)) // quotes within a value are escaped
		return !ok || len(expires) < len(form) || bytes.Compare(expires[:len(form)], limit) <= 0
	}
}

func decode[T any](key string, v barn.Value) (T, error) {
	var t T
	if err := json.Unmarshal(v.Data, &t); err != nil {
		return t, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
	}
	return t, nil
}

func put(tx *barn.Tx, key string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return errs.E(errs.Internal, "write table", "%w", err).WithField(key)
	}
	tx.Put(key, data)
	return nil
}
