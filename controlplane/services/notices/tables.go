package notices

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Keys of the tables: the settings of each herd, what is owed to its receiver, and what lasts and was told.
const (
	prefix     = "/notice/"
	herdPrefix = prefix + "herd/"
	owedPrefix = prefix + "owed/"
	toldPrefix = prefix + "told/"
)

// Kinds of notices.
const (
	Failed = "failed" // a run failed
	Late   = "late"   // a run is not over in time
	Quota  = "quota"  // runs wait for their herd's quota
	Behind = "behind" // a run that never ends falls behind
)

// Reader is the state to read from: a barn.View or, in a handler, a *barn.Tx.
type Reader interface {
	Get(key string) (barn.Value, bool)
	Range(prefix string, fn func(key string, v barn.Value) bool)
}

// Settings say where the notices of a herd go, and about what.
type Settings struct {
	Herd    string   `json:"herd"`
	On      []string `json:"on"`                // kinds
	Webhook string   `json:"webhook,omitempty"` // URL
	Mail    []string `json:"mail,omitempty"`    // addresses, where there is no webhook
	Secret  string   `json:"secret,omitempty"`  // path of the secret that signs
	CA      string   `json:"ca,omitempty"`      // PEM; empty: what browsers trust

	// Late is how long after its submission a run is late.
	Late time.Duration `json:"late,omitempty"`

	Lost    int    `json:"lost,omitempty"` // notices that were given up
	LostWhy string `json:"lost_why,omitempty"`
}

// Notice is what is told of one thing that happened. Its herd and ID are its key.
type Notice struct {
	ID       string    `json:"id"` // the same each time that it is sent
	Kind     string    `json:"kind"`
	Herd     string    `json:"herd"`
	Run      string    `json:"run,omitempty"`
	Pipeline string    `json:"pipeline,omitempty"`
	State    string    `json:"state,omitempty"` // of the run
	Reason   string    `json:"reason"`
	NextStep string    `json:"next_step,omitempty"`
	Time     time.Time `json:"time"`
}

// Read returns the settings of a herd.
//
// Errors: NotFound.
func Read(r Reader, op, herd string) (Settings, error) {
	v, ok := r.Get(herdPrefix + herd)
	if !ok {
		return Settings{}, errs.E(errs.NotFound, op, "herd %q has no receiver of notices", herd).WithField("herd").
			WithHint("set one: runink notify set %s --on failed --webhook URL", herd)
	}
	return decode[Settings](v)
}

// List returns the settings of a herd, or of all if herd is empty, by herd.
func List(r Reader, herd string) (out []Settings, err error) {
	r.Range(herdPrefix, func(key string, v barn.Value) bool {
		if herd != "" && key != herdPrefix+herd {
			return true
		}
		var s Settings
		s, err = decode[Settings](v)
		out = append(out, s)
		return err == nil
	})
	return out, err
}

// owed returns the notice that is next after one, by id and in turn; false if none is owed. all counts them.
func owed(r Reader, herd, last string) (next Notice, all int, err error) {
	var first, after *barn.Value
	from := owedPrefix + herd + "/"
	r.Range(from, func(key string, v barn.Value) bool {
		all++
		if first == nil {
			first = &v
		}
		if after == nil && strings.TrimPrefix(key, from) > last {
			after = &v
		}
		return true
	})
	if after == nil {
		after = first
	}
	if after != nil {
		next, err = decode[Notice](*after)
	}
	return next, all, err
}

func decode[T any](v barn.Value) (out T, err error) {
	if err = json.Unmarshal(v.Data, &out); err != nil {
		err = errs.E(errs.Corrupt, "read notices", "%w", err)
	}
	return out, err
}

// HerdInUse lists why a herd may not be deleted. It is for identity's hook.
func HerdInUse(tx *barn.Tx, herd string) []string {
	if _, ok := tx.Get(herdPrefix + herd); ok {
		return []string{"it has a receiver of notices, which `runink notify remove " + herd + "` removes"}
	}
	return nil
}
