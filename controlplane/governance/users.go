package governance

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Prefixes of the tables that join datasets by name.
const (
	UserPrefix  = "/lineage/user/"
	AliasPrefix = "/lineage/alias/"
)

// Kinds of users.
const (
	KindPipeline = "pipeline"
	KindJob      = "job" // of another tool; also a kind of node
)

// User is a pipeline or job that reads or writes a dataset, as of its newest run with that dataset.
type User struct {
	Kind string    `json:"kind"`
	Name string    `json:"name"`
	Run  string    `json:"run"`
	Time time.Time `json:"time"`
	Done bool      `json:"done,omitempty"` // the run succeeded

	// Of a pipeline: its URI with and without the parameters' values, the content's digest, and the columns it expects.
	URI      string       `json:"uri,omitempty"`
	Template string       `json:"template,omitempty"`
	Digest   string       `json:"digest,omitempty"`
	Fields   []plan.Field `json:"fields,omitempty"`

	// Of a job: the key of its run, and the columns that it is known to read.
	RunKey  string   `json:"run_key,omitempty"`
	Columns []string `json:"columns,omitempty"`
}

// outranks prefers a run that succeeded, because the first events of a run may name only some of its datasets.
func (u *User) outranks(old *User) bool {
	switch {
	case u.Run == old.Run:
		return true
	case u.Done != old.Done:
		return u.Done
	case !u.Time.Equal(old.Time):
		return u.Time.After(old.Time)
	}
	return u.Run > old.Run
}

// Key returns a dataset's name as a part of a key.
func Key(dataset string) string { return escaped(dataset) }

// Hash returns a short part of a key for a name of any length.
func Hash(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:12])
}

func userPrefix(dataset string, written bool) string {
	if written {
		return UserPrefix + escaped(dataset) + "/w/"
	}
	return UserPrefix + escaped(dataset) + "/r/"
}

// PutUser records a use of a dataset, unless a better run of the same user is known.
func PutUser(tx *barn.Tx, dataset string, written bool, u User) error {
	key := userPrefix(dataset, written) + Hash(u.Kind, u.Name)
	old, ok, err := get[User](tx, key)
	if err != nil || ok && !u.outranks(&old) {
		return err
	}
	return put(tx, key, u)
}

// Users lists the writers or the readers of a dataset, newest first.
func Users(r Reader, dataset string, written bool) (users []User, err error) {
	r.Range(userPrefix(dataset, written), func(key string, v barn.Value) bool {
		var u User
		u, err = decode[User](key, v.Data)
		users = append(users, u)
		return err == nil
	})
	slices.SortStableFunc(users, func(a, b User) int { return b.Time.Compare(a.Time) })
	return users, err
}

// alias leads from a pipeline's URI to the catalog's name of the dataset.
type alias struct {
	Dataset string    `json:"dataset"`
	Time    time.Time `json:"time"`
}

// PutAlias records that pipelines have another name for a dataset.
func PutAlias(tx *barn.Tx, name, dataset string, at time.Time) error {
	return put(tx, AliasPrefix+Hash(name), alias{dataset, at})
}

// Resolve returns the catalog's name of a dataset that may be named as a pipeline has it.
func Resolve(r Reader, name string) (string, error) {
	a, ok, err := get[alias](r, AliasPrefix+Hash(name))
	if !ok {
		return name, err
	}
	return a.Dataset, err
}

func get[T any](r Reader, key string) (value T, ok bool, err error) {
	v, ok := r.Get(key)
	if ok {
		value, err = decode[T](key, v.Data)
	}
	return value, ok, err
}

func decode[T any](key string, data []byte) (value T, err error) {
	if err := json.Unmarshal(data, &value); err != nil {
		return value, errs.E(errs.Corrupt, "read lineage", "%w", err).WithField(key)
	}
	return value, nil
}
