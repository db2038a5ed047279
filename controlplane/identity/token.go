package identity

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// MaxTokenLife is the maximum lifetime of a join token.
const MaxTokenLife = 15 * time.Minute

const expiredTokenRetention = 24 * time.Hour // how long a token's record is kept after it expires

// Prefixes of join token and API key credentials.
const (
	joinTokenPrefix = "rt"
	apiKeyPrefix    = "rk"
)

// newCredential derives the credential "<prefix>_<id>_<secret>", its ID and the hash of its secret from a secret
// 32-byte seed.
func newCredential(prefix string, seed []byte) (text, id string, hash []byte) {
	b := seed[:5+20]
	enc := base32.StdEncoding.WithPadding(base32.NoPadding)
	id = strings.ToLower(enc.EncodeToString(b[:5]))
	secret := strings.ToLower(enc.EncodeToString(b[5:]))
	sum := sha256.Sum256([]byte(secret))
	return prefix + "_" + id + "_" + secret, id, sum[:]
}

// TokenText derives a join token's credential, ID and hash from seed. seed must have 32 bytes, and is as secret as
// the token. The derivation is deterministic, so a retried request gets the same token.
func TokenText(seed []byte) (text, id string, hash []byte) {
	return newCredential(joinTokenPrefix, seed)
}

// KeyText derives an API key's credential, ID and hash from seed, like TokenText.
func KeyText(seed []byte) (text, id string, hash []byte) { return newCredential(apiKeyPrefix, seed) }

// SplitToken parses a join token, and returns its ID and the hash of its secret.
func SplitToken(text string) (id string, hash []byte, ok bool) {
	return splitCredential(joinTokenPrefix, text)
}

// SplitKey parses an API key, and returns its ID and the hash of its secret.
func SplitKey(text string) (id string, hash []byte, ok bool) {
	return splitCredential(apiKeyPrefix, text)
}

func splitCredential(prefix, text string) (id string, hash []byte, ok bool) {
	parts := strings.Split(text, "_")
	if len(parts) != 3 || parts[0] != prefix || len(parts[1]) != 8 || len(parts[2]) != 32 {
		return "", nil, false
	}
	sum := sha256.Sum256([]byte(parts[2]))
	return parts[1], sum[:], true
}

// TokenCreate is the payload of CmdTokenCreate.
type TokenCreate struct {
	Token Token `json:"token"` // the handler sets Created and By
}

// tokenCreate stores a token, and deletes some of the tokens that expired more than expiredTokenRetention ago.
func tokenCreate(tx *barn.Tx, m barn.Meta, p TokenCreate) (Token, error) {
	const op = "create join token"
	t := p.Token
	tx.Audit(map[string]string{"token": t.ID, "node": t.Node, "role": t.Role})
	if _, ok := tx.Get(tokenPrefix + t.ID); ok {
		return t, errs.E(errs.Exists, op, "token %s already exists", t.ID)
	}
	if err := checkTokenAllowed(tx, op, t); err != nil {
		return t, err
	}
	t.Created, t.By = m.Time, m.Principal
	if life := t.Expires.Sub(t.Created); life <= 0 || life > MaxTokenLife {
		return t, errs.E(errs.Invalid, op, "the token's lifetime must be positive and at most %s", MaxTokenLife).WithField("ttl_seconds")
	}
	candidates, err := expiryCandidates[Token](tx, tokenPrefix, t.ID, m.Time.Add(-expiredTokenRetention))
	if err != nil {
		return t, err
	}
	for _, o := range candidates {
		if m.Time.Sub(o.Expires) > expiredTokenRetention {
			tx.Delete(tokenPrefix + o.ID)
		}
	}
	return t, barn.Put(tx, tokenPrefix+t.ID, t)
}

// TokenRevoke is the payload of CmdTokenRevoke.
type TokenRevoke struct {
	ID string `json:"id"`
}

func tokenRevoke(tx *barn.Tx, _ barn.Meta, p TokenRevoke) (Token, error) {
	const op = "revoke join token"
	tx.Audit(map[string]string{"token": p.ID})
	t, ok, err := ReadToken(tx, p.ID)
	switch {
	case err != nil:
		return t, err
	case !ok:
		return t, errs.E(errs.NotFound, op, "token %q not found", p.ID).WithField("id").WithHint("list the tokens with `runink token list`")
	case !t.Used.IsZero():
		return t, errs.E(errs.Conflict, op, "token %s was already used by node %s", t.ID, t.Node).
			WithHint("to remove the node, run: runink node remove %s", t.Node)
	}
	t.Revoked = true
	return t, barn.Put(tx, tokenPrefix+t.ID, t)
}

// Join is the payload of CmdJoin. Node holds what the node reports about itself. Its name and role must match the
// token, and the handler assigns its prefix.
type Join struct {
	TokenID   string `json:"token_id"`
	TokenHash []byte `json:"token_hash"`
	Node      Node   `json:"node"`
}

// CheckJoinToken checks the token of a join request against the current state. It returns the error that the CmdJoin
// handler would return for the token. secretValid reports whether the caller presented the token's correct secret.
func CheckJoinToken(r barn.Reader, now time.Time, p Join) (secretValid bool, err error) {
	t, _, err := checkJoinToken(r, now, p)
	return t.ID != "", err
}

// checkJoinToken validates the token of a join request. If the node has already joined with the same token and key,
// joined is the node's record. If the secret is correct, the token is returned even with an error.
//
// The secret is checked first, so that a caller without the secret learns nothing about the token.
func checkJoinToken(r barn.Reader, now time.Time, p Join) (t Token, joined *Node, err error) {
	const op = "join"
	newTokenHint := "ask an operator for a new token: runink token create --node " + p.Node.Name + " --role " + p.Node.Role
	t, ok, err := ReadToken(r, p.TokenID)
	if err != nil {
		return Token{}, nil, err
	}
	if !ok || subtle.ConstantTimeCompare(t.Hash, p.TokenHash) != 1 {
		return Token{}, nil, errs.E(errs.Denied, op, "the token is not known to this cluster").WithField("token").WithHint("%s", newTokenHint)
	}
	if t.Node != p.Node.Name {
		return t, nil, errs.E(errs.Denied, op, "the token is for node %q, but this node is %q", t.Node, p.Node.Name).WithField("node").WithHint("%s", newTokenHint)
	}
	if t.Role != p.Node.Role {
		return t, nil, errs.E(errs.Denied, op, "the token is for role %s, but this node has role %s", t.Role, p.Node.Role).WithField("role").WithHint("%s", newTokenHint)
	}
	if t.Key != "" && t.Key != p.Node.Key {
		return t, nil, errs.E(errs.Denied, op, "the machine attested a different key").WithField("csr").WithHint("reboot the machine")
	}
	switch t.State(now) {
	case "used":
		old, exists, err := ReadNode(r, t.Node)
		if err != nil {
			return t, nil, err
		}
		if t.UsedBy == p.Node.Key && exists && old.Key == p.Node.Key && old.Token == t.ID {
			return t, &old, nil
		}
		return t, nil, errs.E(errs.Denied, op, "the token was already used at %s", t.Used.Format(time.RFC3339)).WithField("token").
			WithHint("if another machine used it, remove the node immediately; otherwise %s", newTokenHint)
	case "revoked":
		return t, nil, errs.E(errs.Denied, op, "the token was revoked").WithField("token").WithHint("%s", newTokenHint)
	case "expired":
		return t, nil, errs.E(errs.Denied, op, "the token expired at %s", t.Expires.Format(time.RFC3339)).WithField("token").WithHint("%s", newTokenHint)
	}
	return t, nil, checkTokenAllowed(r, op, t)
}

// join admits the node that a token is bound to, and marks the token as used. A node that did not receive the
// response may retry with the same key. A request with any other key is rejected.
func join(tx *barn.Tx, m barn.Meta, p Join) (Node, error) {
	const op = "join"
	tx.Audit(map[string]string{"token": p.TokenID, "node": p.Node.Name, "role": p.Node.Role, "key": p.Node.Key})
	t, joined, err := checkJoinToken(tx, m.Time, p)
	if t.Machine != "" { // record the machine for which the token was created, regardless of who presents it
		tx.Audit(map[string]string{"machine": t.Machine})
	}
	if err != nil {
		return Node{}, err
	}
	if joined != nil {
		return *joined, nil
	}
	old, exists, err := ReadNode(tx, t.Node)
	if err != nil {
		return Node{}, err
	}
	n := p.Node
	if _, revoked, err := Revoked(tx, n.Key); err != nil || revoked {
		if err != nil {
			return Node{}, err
		}
		return Node{}, errs.E(errs.Denied, op, "key %s was revoked", n.Key).WithField("csr").WithHint("delete the node's identity directory, so that it generates a new key")
	}
	c, ok, err := ReadCluster(tx)
	if err != nil {
		return Node{}, err
	}
	if !ok {
		return Node{}, errs.E(errs.Unavailable, op, "the cluster is still being bootstrapped").WithHint("try again in a moment")
	}
	if exists && old.Key != n.Key {
		if err := CheckNodeReplacement(tx, op, n.Name, n.Role); err != nil {
			return Node{}, err
		}
		if err := revoke(tx, m, old, "replaced by a new join"); err != nil {
			return Node{}, err
		}
	}
	// A diskless node joins at every boot, so a new prefix each time would use up the cluster's prefixes. The node's
	// state outlives the join, so its slices still get new addresses.
	if exists && tx.Has(feature.StablePrefixes) {
		n.Prefix = old.Prefix
	} else if n.Prefix, err = nextPrefix(tx, c.Prefix); err != nil {
		return Node{}, err
	}
	n.Joined, n.Token, n.Retired = m.Time, t.ID, false
	n.RaftID = ""
	if n.Control() {
		n.RaftID = n.Name + "-" + n.Generation
	}
	t.Used, t.UsedBy = m.Time, n.Key
	if err := barn.Put(tx, tokenPrefix+t.ID, t); err != nil {
		return Node{}, err
	}
	return n, barn.Put(tx, nodePrefix+n.Name, n)
}

// CheckNodeReplacement checks whether a joining node may replace the existing node with the same name, whose key
// would then be revoked. It rejects the replacement in two cases:
//   - The existing node is the last control node. No node would be left to admit the new node.
//   - The existing node is a control node and the new node has a different role. This could remove a replica
//     unintentionally.
func CheckNodeReplacement(r barn.Reader, op, name, role string) error {
	old, _, err := ReadNode(r, name)
	if err != nil || !old.Member() {
		return err
	}
	nodes, err := ControlNodes(r)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name != name && n.Member() }) {
		return errs.E(errs.Conflict, op, "%s is the only control node", name).WithField("node").WithHint("choose another name; no other control node could admit the replacement")
	}
	if old.Role != role {
		return errs.E(errs.Conflict, op, "%s is a control node with role %s", name, old.Role).WithField("node").
			WithHint("choose another name, or to change its role to %s, first run: runink node remove %s", role, name)
	}
	return nil
}

func revoke(tx *barn.Tx, m barn.Meta, n Node, reason string) error {
	return barn.Put(tx, revocationPrefix+n.Key, Revocation{Node: n.Name, Time: m.Time, Reason: reason})
}
