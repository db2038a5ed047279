package job

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// savedSettings keeps the cluster's settings for the Slurm commands, so that they can forward to Slurm during an outage.
// The commands read a file beside the socket. A copy on the state disk survives a reboot.
type savedSettings struct {
	socket, file string
	log          *slog.Logger

	mu     sync.Mutex
	onDisk []byte
}

func newSavedSettings(socket, agentDir string, log *slog.Logger) *savedSettings {
	return &savedSettings{socket: socket, file: filepath.Join(agentDir, "slurm-settings"), log: log}
}

func (s *savedSettings) restore() {
	data, err := os.ReadFile(s.file)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var settings plain.Settings
	if err == nil {
		err = json.Unmarshal(data, &settings)
	}
	if err != nil {
		s.log.Warn("cannot read the saved settings of the Slurm commands", "err", err)
		return
	}
	s.onDisk = data
	s.save(settings)
}

func (s *savedSettings) save(settings plain.Settings) {
	if err := errors.Join(plain.SaveSettings(s.socket, settings), s.store(settings)); err != nil {
		s.log.Warn("cannot save the settings of the Slurm commands", "err", err)
	}
}

func (s *savedSettings) store(settings plain.Settings) error {
	data, err := json.Marshal(settings)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if bytes.Equal(data, s.onDisk) || s.onDisk == nil && settings.ForwardTo == "" {
		return nil
	}
	if err := fsx.WriteFileAtomic(s.file, data, 0o600); err != nil {
		return err
	}
	s.onDisk = data
	return nil
}
