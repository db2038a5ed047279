package backups

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdSet    = "backups.set"
	cmdStart  = "backups.start"
	cmdFolder = "backups.folder"
	cmdDone   = "backups.done"
	cmdFailed = "backups.failed"

	states barn.Table[state] = "/backups" // a single value

	keysPath = "backups/store"
)

type settings struct {
	Location backupstore.Location `json:"location"`
	Every    time.Duration        `json:"every"` // zero if backups are off
	Keep     int                  `json:"keep"`
}

type state struct {
	settings
	// Folder is the only part of the store that this cluster changes. Its name is random, and is empty until the
	// leader has chosen it. FormerFolder is that of the cluster from which this one was recovered.
	Folder       string `json:"folder,omitempty"`
	FormerFolder string `json:"former_folder,omitempty"`
	Abandoned    bool   `json:"abandoned,omitempty"` // a directory that is no longer pruned may still have backups

	Backups   []backup  `json:"backups,omitempty"` // oldest first
	Requests  uint64    `json:"requests"`          // counts the events that call for a backup at once
	Requested time.Time `json:"requested"`         // when the first backup in the directory became due
	Failure   *failure  `json:"failure,omitempty"` // of the latest attempt
}

// backup is the record of a verified backup.
type backup struct {
	Name      string    `json:"name"` // without a suffix
	Time      time.Time `json:"time"`
	Size      int64     `json:"size"`
	Artifacts int       `json:"artifacts"`
	Lost      int       `json:"lost,omitempty"`
	ListHash  string    `json:"list_sha256"`
	// Awaited is one of the Lost artifacts that was only unavailable. When it returns, another backup is due.
	Awaited string `json:"awaited,omitempty"`

	Sequence   uint64 `json:"sequence"`
	Requests   uint64 `json:"requests"` // state.Requests when the backup began
	KEK        string `json:"kek"`
	Generation uint64 `json:"ca_generation"`
}

type failure struct {
	Requests uint64 `json:"requests"` // state.Requests when the attempt began
	Node     string `json:"node"`
	Reason   string `json:"reason"`
	Hint     string `json:"hint"`
}

func readState(r barn.Reader) (state, error) {
	st, _, err := states.Get(r, "")
	return st, err
}

func (st *state) isOn() bool { return st.Every > 0 }

// newest returns the zero value if there is no backup.
func (st *state) newest() backup {
	if len(st.Backups) == 0 {
		return backup{}
	}
	return st.Backups[len(st.Backups)-1]
}

// isRequested also holds after a rotation, because older backups need a key or a CA that may have been discarded.
func (st *state) isRequested(c identity.Cluster) bool {
	last := st.newest()
	return last.Requests != st.Requests || last.KEK != c.KEK || last.Generation != c.Generation
}

func (st *state) isDue(c identity.Cluster) bool {
	return st.isRequested(c) || time.Since(st.newest().Time).Abs() >= st.Every
}

func (st *state) request() {
	st.Requests++
	st.Failure = nil
}

func register(reg *barn.Registry) {
	reg.Handle(cmdSet, 1, handler(applySet))
	reg.Handle(cmdStart, 1, handler(applyStart))
	reg.Handle(cmdFolder, 1, handler(applyFolder), barn.Unaudited())
	reg.Handle(cmdDone, 1, handler(applyDone))
	reg.Handle(cmdFailed, 1, handler(applyFailed), barn.Unaudited())
}

func handler[P any](change func(*barn.Tx, barn.Meta, *state, P) error) barn.Handler {
	return barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, payload P) (any, error) {
		st, err := readState(tx)
		if err != nil {
			return nil, err
		}
		if err := change(tx, m, &st, payload); err != nil {
			return nil, err
		}
		return nil, states.Put(tx, "", st)
	})
}

type setPayload struct {
	settings
	Keys secrets.Attachment `json:"keys,omitzero"`
}

func applySet(tx *barn.Tx, m barn.Meta, st *state, p setPayload) error {
	st.request()
	if !st.isOn() {
		st.Requested = m.Time
	}
	if p.Every == 0 { // The list is kept, so that retention continues if the same store is set again.
		tx.Audit(map[string]string{"store": off})
		st.Every = 0
		secrets.Detach(tx, keysPath)
		return nil
	}
	tx.Audit(map[string]string{"store": p.Location.String(), "endpoint": p.Location.Bucket.Endpoint, "every": p.Every.String(), "keep": strconv.Itoa(p.Keep)})
	if p.Location.String() != st.Location.String() {
		*st = state{Requests: st.Requests, Requested: m.Time, Abandoned: st.Abandoned || st.Folder != ""}
	}
	st.settings = p.settings
	st.Backups = retained(st.Backups, st.Keep) // A lower limit must free a store that is too full for another backup.
	return cmp.Or(identity.CheckSealingKey(tx, p.Keys.Box), secrets.Attach(tx, m, p.Keys))
}

func applyStart(_ *barn.Tx, _ barn.Meta, st *state, _ struct{}) error {
	if !st.isOn() {
		return errs.E(errs.Conflict, "start backup", "automatic backups are off").WithHint("name a store with `%s`", setCommand)
	}
	st.request()
	return nil
}

func applyFolder(_ *barn.Tx, m barn.Meta, st *state, folder string) error {
	st.Folder = cmp.Or(st.Folder, folder)
	st.Requested = m.Time
	return nil
}

type donePayload struct {
	Folder  string   `json:"folder"`
	Backup  backup   `json:"backup"`
	Missing []string `json:"missing,omitempty"` // earlier backups that have disappeared from the store
}

func applyDone(tx *barn.Tx, _ barn.Meta, st *state, p donePayload) error {
	if p.Folder != st.Folder {
		return errs.E(errs.Conflict, "record backup", "the store was changed during the backup")
	}
	tx.Audit(map[string]string{"backup": st.uriOf(p.Backup)})
	present := slices.DeleteFunc(st.Backups, func(b backup) bool { return slices.Contains(p.Missing, b.Name) })
	st.Backups = retained(append(present, p.Backup), st.Keep)
	st.Failure = nil
	return nil
}

func (st *state) uriOf(b backup) string {
	return st.Location.Join(st.Folder).Join(b.Name + backupstore.StateSuffix).String()
}

// retained returns the newest keep backups. If they all lack artifacts, it adds the newest one that lacks none.
func retained(all []backup, keep int) (kept []backup) {
	hasComplete := false
	for _, b := range slices.Backward(all) {
		if len(kept) < keep || !hasComplete && b.Lost == 0 {
			kept = append(kept, b)
			hasComplete = hasComplete || b.Lost == 0
		}
	}
	slices.Reverse(kept)
	return kept
}

func applyFailed(_ *barn.Tx, _ barn.Meta, st *state, f failure) error {
	if f.Requests == st.Requests {
		st.Failure = &f
	}
	return nil
}

// leaveFolder makes a recovered cluster start a new folder, because the old cluster may still be running.
func leaveFolder(tx *barn.Tx) error {
	st, err := readState(tx)
	if err != nil || st.Folder == "" {
		return err
	}
	return states.Put(tx, "", state{settings: st.settings, FormerFolder: st.Folder, Abandoned: true, Requests: st.Requests + 1})
}

// keepState preserves the settings and the list of backups during a restore, which does not change the store.
func keepState(restored *barn.Tx, current barn.View) {
	restored.ReplaceAll(current, string(states))
	secrets.KeepClusterSecrets(restored, current, keysPath)
}

// Retention tells for how long the automatic backups keep data that is erased now. text is empty if there are none. expiry
// is zero if only an operator deletes the last of them.
func Retention(r barn.Reader) (text string, expiry time.Time, _ error) {
	st, err := readState(r)
	switch {
	case err != nil || st.Folder == "" && !st.Abandoned:
		return "", expiry, err
	case !st.isOn():
		return "they are off, and the existing ones keep the data until an operator deletes them", expiry, nil
	}
	expiry = time.Now().Add(time.Duration(st.Keep) * st.Every)
	text = fmt.Sprintf("the existing ones keep the data until %d newer ones have replaced them, which is expected by %s", st.Keep, expiry.UTC().Format(time.DateOnly))
	if st.Abandoned {
		return text + "; those from before a recovery or a change of the store keep it until an operator deletes them", time.Time{}, nil
	}
	return text, expiry, nil
}
