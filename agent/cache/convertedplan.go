package cache

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/migrate"
)

// convertedPlanFile is beside plan.json, which stays as it is in case the node returns to the previous release.
const convertedPlanFile = "plan-converted.json"

// ConvertedPlan adds the result of migrate.Plan to an unpacked bundle, and returns its path inside the sandbox.
func (c *Cache) ConvertedPlan(bundle string) (string, error) {
	defer c.lock(bundleLock(filepath.Base(bundle)))()
	file := filepath.Join(bundle, convertedPlanFile)
	_, err := os.Stat(file)
	if errors.Is(err, os.ErrNotExist) {
		err = writeConvertedPlan(bundle, file)
	}
	return "/bundle/" + convertedPlanFile, err
}

func writeConvertedPlan(bundle, file string) error {
	stored, err := readPlan(bundle)
	if err != nil {
		return err
	}
	converted, err := migrate.Plan(stored)
	if err != nil {
		return err
	}
	text, err := json.Marshal(converted)
	if err != nil {
		return err
	}
	partial := file + ".part"
	if err := cmp.Or(os.WriteFile(partial, text, 0o600), syncTree(partial), os.Chmod(partial, 0o444)); err != nil {
		return errors.Join(err, os.RemoveAll(partial))
	}
	return os.Rename(partial, file)
}
