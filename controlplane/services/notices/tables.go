package notices

import (
	"cmp"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Key prefixes of the tables: each herd's settings, its queued notifications, and its reported conditions.
const (
	prefix         = "/notice/"
	herdPrefix     = prefix + "herd/"
	queuePrefix    = prefix + "owed/"
	reportedPrefix = prefix + "told/"
)

// Notification kinds.
const (
	Failed = "failed" // a run failed
	Late   = "late"   // a run has not finished in time
	Quota  = "quota"  // runs are waiting for their herd's quota
	Behind = "behind" // a streaming run is falling behind

	Cluster = "cluster" // a health check has found a problem
)

// Settings specifies a herd's receiver and the kinds of notifications that it gets.
type Settings struct {
	Herd    string   `json:"herd"`
	Kinds   []string `json:"on"`                // notification kinds
	Webhook string   `json:"webhook,omitempty"` // URL
	Mail    []string `json:"mail,omitempty"`    // email addresses; used instead of a webhook
	Secret  string   `json:"secret,omitempty"`  // path of the secret that signs webhook requests
	CA      string   `json:"ca,omitempty"`      // PEM; empty for the public root CAs

	// LateAfter is the time after submission at which an unfinished run counts as late.
	LateAfter time.Duration `json:"late,omitempty"`

	DroppedCount int    `json:"lost,omitempty"` // number of dropped notifications
	DropReason   string `json:"lost_why,omitempty"`
}

// Notice is a notification about one event. It is keyed by herd and ID.
type Notice struct {
	ID       string    `json:"id"` // the same in every delivery attempt
	Kind     string    `json:"kind"`
	Herd     string    `json:"herd"`
	Run      string    `json:"run,omitempty"`
	Pipeline string    `json:"pipeline,omitempty"`
	State    string    `json:"state,omitempty"` // the run's state, or the highest severity of the problems
	Reason   string    `json:"reason"`
	NextStep string    `json:"next_step,omitempty"`
	Time     time.Time `json:"time"`
}

// Read returns the settings of a herd.
//
// Errors: NotFound.
func Read(r barn.Reader, op, herd string) (Settings, error) {
	v, ok := r.Get(herdPrefix + herd)
	if !ok {
		return Settings{}, errs.E(errs.NotFound, op, "herd %q has no notification receiver", herd).WithField("herd").
			WithHint("add one with `runink notify set %s --on failed --webhook URL`", herd)
	}
	return barn.Decode[Settings](herdPrefix+herd, v)
}

// List returns a herd's settings, or those of all herds if herd is empty, sorted by herd.
func List(r barn.Reader, herd string) (out []Settings, err error) {
	r.Range(herdPrefix, func(key string, v barn.Value) bool {
		if herd != "" && key != herdPrefix+herd {
			return true
		}
		var s Settings
		s, err = barn.Decode[Settings](key, v)
		out = append(out, s)
		return err == nil
	})
	return out, err
}

// nextQueued returns the herd's queued notification that follows last in ID order, wrapping around at the end. total
// is the length of the queue; if it is 0, next is the zero value.
func nextQueued(r barn.Reader, herd, last string) (next Notice, total int, err error) {
	var firstKey, nextKey string
	herdQueue := queuePrefix + herd + "/"
	for key := range barn.Scan(r, herdQueue) {
		total++
		if firstKey == "" {
			firstKey = key
		}
		if nextKey == "" && strings.TrimPrefix(key, herdQueue) > last {
			nextKey = key
		}
	}
	if total > 0 {
		next, _, err = barn.Get[Notice](r, cmp.Or(nextKey, firstKey))
	}
	return next, total, err
}

// HerdInUse returns the reasons why a herd cannot be deleted. It is a hook for package identity.
func HerdInUse(tx *barn.Tx, herd string) []string {
	if _, ok := tx.Get(herdPrefix + herd); ok {
		return []string{"it has a notification receiver (remove it with `runink notify remove " + herd + "`)"}
	}
	return nil
}
