package plain

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"
)

// The releases of Slurm whose output the commands can imitate.
const (
	Release2205 = "22.05"
	Release2411 = "24.11"
)

const (
	// LastSlurmJobID is the upper limit of MaxJobId in slurm.conf. Only a federation sets the bits above it.
	LastSlurmJobID = 1<<26 - 1
	// SuggestedFirstJobID is a round number above LastSlurmJobID that is no wider in a table.
	SuggestedFirstJobID = 70_000_000
)

// Settings holds the cluster's settings for the Slurm commands. The zero value is the default.
type Settings struct {
	Cluster string `json:"cluster,omitempty"`
	Release string `json:"release,omitempty"` // empty for Release2205
	Stale   bool   `json:"-"`                 // the cluster did not answer, so these are the saved settings

	// ForwardTo is the directory with Slurm's own commands. The other fields are set only together with it.
	ForwardTo            string   `json:"forward_to,omitempty"`
	OwnPartitions        []string `json:"own_partitions,omitempty"` // jobs for any other partition go to Slurm
	OwnsDefaultPartition bool     `json:"owns_default_partition,omitempty"`
}

func settingsPath(socket string) string { return socket + ".settings" }

// SaveSettings stores the settings beside the JobService socket, where every user can read them.
func SaveSettings(socket string, s Settings) error {
	f, err := os.CreateTemp(filepath.Dir(socket), ".settings")
	if err != nil {
		return err
	}
	// The file is only a cache, so it is not synced.
	err = errors.Join(json.NewEncoder(f).Encode(s), f.Chmod(0o644), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), settingsPath(socket))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// ReadSettings returns the settings from SaveSettings, and when they were saved.
func ReadSettings(socket string) (s Settings, saved time.Time, err error) {
	f, err := os.Open(settingsPath(socket))
	if err != nil {
		return s, saved, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return s, saved, err
	}
	err = json.NewDecoder(f).Decode(&s)
	return s, info.ModTime(), err
}
