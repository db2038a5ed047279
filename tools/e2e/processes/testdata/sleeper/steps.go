// Package sleeper has steps that stand in for a model on a GPU.
package sleeper

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"example.org/sleeper/contracts"
	"github.com/runink/runink/sdk"
)

var (
	loads atomic.Int64
	busy  sync.Mutex // A GPU processes one row at a time.
)

// Score is a step that needs no model.
func Score(ctx *sdk.Context, r contracts.Row) (contracts.Scored, error) {
	busy.Lock()
	defer busy.Unlock()
	time.Sleep(100 * time.Millisecond)
	gpu, err := ownGPU(ctx)
	return contracts.Scored{ID: r.ID, GPU: gpu, Loads: loads.Load()}, err
}

// ownGPU returns the name of the device that the process can read, in the directory that the parameter gpus names.
func ownGPU(ctx *sdk.Context) (string, error) {
	dir, _ := ctx.Param("gpus")
	devices, err := filepath.Glob(dir + "/*")
	for _, device := range devices {
		if f, err := os.Open(device); err == nil {
			return filepath.Base(device), f.Close()
		}
	}
	return "", errors.Join(errors.New("the process has no GPU"), err)
}

// Model is like Score, but loads a model first.
type Model struct{}

// Open loads the model.
func (*Model) Open(*sdk.Context) error {
	loads.Add(1)
	return nil
}

// Step calls Score.
func (*Model) Step(ctx *sdk.Context, r contracts.Row) (contracts.Scored, error) { return Score(ctx, r) }
