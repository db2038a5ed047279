package image

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/extension"
)

//go:embed recipes
var recipes embed.FS

// recipe describes how to build an extension. docs/operate/extensions.md documents the keys.
type recipe struct {
	Name, Build               string
	Modules, Drivers, Devices []string
	DeviceFiles               []extension.DeviceFile `yaml:"device_files"`
	Daemons                   []extension.Daemon
	Programs                  []string

	dir string // directory of the recipe file; empty for a built-in recipe
}

func readRecipe(name string) (r recipe, err error) {
	text, err := recipes.ReadFile("recipes/" + name + ".yaml")
	if err != nil {
		if text, err = os.ReadFile(name); err != nil {
			return r, errs.E(errs.NotFound, "read recipe", "%w", err).WithHint("specify rdma, soft-roce, omni-path, nvidia, amd, lustre, or the path of a recipe file")
		}
		r.dir = filepath.Dir(name)
	}
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err = d.Decode(&r); err == nil {
		err = r.check()
	}
	if err != nil {
		return r, errs.E(errs.Invalid, "read recipe "+name, "%w", err).WithHint("see docs/operate/extensions.md for the valid keys")
	}
	return r, nil
}

func (r *recipe) check() error {
	isName := regexp.MustCompile(`^[a-zA-Z0-9][\w.-]{0,63}$`).MatchString
	if !isName(r.Name) {
		return fmt.Errorf("name: %q must consist of up to 64 letters, digits and . _ -", r.Name)
	}
	if len(r.Modules)+len(r.Drivers)+len(r.Daemons) == 0 {
		return errors.New("the recipe lists no modules, drivers or daemons")
	}
	for i, d := range r.DeviceFiles {
		if dir, file, nested := strings.Cut(d.Name, "/"); !isName(dir) || nested && !isName(file) || d.Major == "" || d.Count > 4096 {
			return fmt.Errorf("device_files[%d]: want a name without /dev/, a major number, and a count of at most 4096", i)
		}
	}
	if len(r.Programs) > 0 && len(r.Daemons) == 0 {
		return errors.New("programs: the recipe has no daemons that could run them")
	}
	for i, d := range r.Daemons {
		repeated := slices.ContainsFunc(r.Daemons[:i], func(o extension.Daemon) bool { return o.Name == d.Name })
		if !isName(d.Name) || repeated || d.Run == "" || d.Ready == "" || strings.Contains(d.Ready, "\n") {
			return fmt.Errorf("daemons[%d]: want a unique name, a script in run, and a text without line breaks in ready", i)
		}
		if len(d.Ports) > 0 && !d.Network || slices.Contains(d.Ports, 0) {
			return fmt.Errorf("daemons[%d].ports: want numbers from 1 to 65535, together with network: true", i)
		}
		if err := checkPatterns(d.Devices); err != nil {
			return fmt.Errorf("daemons[%d].%w", i, err)
		}
	}
	return checkPatterns(r.Devices)
}

func checkPatterns(devices []string) error {
	for i, pattern := range devices {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("devices[%d]: %w", i, err)
		}
	}
	return nil
}
