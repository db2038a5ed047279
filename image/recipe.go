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

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/extension"
)

//go:embed recipes
var recipes embed.FS

// recipe says how an extension is made. docs/operate/extensions.md explains the keys.
type recipe struct {
	Name, Build               string
	Modules, Drivers, Devices []string
	DeviceFiles               []extension.DeviceFile `yaml:"device_files"`

	folder string // of its file; empty for one of ours
}

func readRecipe(name string) (r recipe, err error) {
	text, err := recipes.ReadFile("recipes/" + name + ".yaml")
	if err != nil {
		if text, err = os.ReadFile(name); err != nil {
			return r, errs.E(errs.NotFound, "read recipe", "%w", err).WithHint("name rdma, soft-roce, nvidia, or a file")
		}
		r.folder = filepath.Dir(name)
	}
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err = d.Decode(&r); err == nil {
		err = r.check()
	}
	if err != nil {
		return r, errs.E(errs.Invalid, "read recipe "+name, "%w", err).WithHint("docs/operate/extensions.md lists the keys")
	}
	return r, nil
}

func (r *recipe) check() error {
	isName := regexp.MustCompile(`^[a-zA-Z0-9][\w.-]{0,63}$`).MatchString
	if !isName(r.Name) {
		return fmt.Errorf("name: %q is not a word of up to 64 letters, digits and . _ -", r.Name)
	}
	if len(r.Modules)+len(r.Drivers) == 0 {
		return errors.New("it has neither modules nor drivers")
	}
	for i, pattern := range r.Devices {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("devices[%d]: %w", i, err)
		}
	}
	for i, d := range r.DeviceFiles {
		if !isName(d.Name) || d.Major == "" || d.Count > 256 {
			return fmt.Errorf("device_files[%d]: it needs a name without /dev/, a major, and a count of at most 256", i)
		}
	}
	return nil
}
