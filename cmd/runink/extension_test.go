package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/image"
)

func TestExtensionCommands(t *testing.T) {
	var m image.Manifest
	var lockErr error
	m.Kernel.Lock, lockErr = image.KernelLock()
	manifest, jsonErr := json.Marshal(m)
	cache, err := filepath.Abs("../../build/cache")
	dir := t.TempDir()
	if err := errors.Join(lockErr, jsonErr, err, os.WriteFile(dir+"/"+image.ManifestFile, manifest, 0o600),
		os.WriteFile(dir+"/recipe", []byte("{name: x, modules: [dummy]}"), 0o600)); err != nil {
		t.Fatal(err)
	}
	startRealCluster(t, "600m")
	typed := func(line, want string, fails bool) {
		t.Helper()
		out, said, status := runink(t, "", strings.Fields("extension "+line)...)
		if !regexp.MustCompile(want).MatchString(out+said) || status != 0 != fails {
			t.Fatalf("%s ends with %d, want %s:\n%s%s", line, status, want, out, said)
		}
	}
	typed("build nvidia --out "+dir, "compiled from a source", true)
	typed("build "+dir+"/recipe --cache "+cache+" --image "+dir+" --out "+dir, "built extension x", false)
	typed("put "+dir, "no node would load it", true)
	typed("put --nodes-with rack=a "+dir, "has version", false)
	typed("put "+dir, "has version", false)
	typed("delete x --kernel 5.0", "no such build", true)
	typed("list", `ON\nx .* false +rack=a +-\n$`, false)
	typed("delete x", "^$", false)

	data, err := os.ReadFile(dir + "/" + extensionFile)
	if err == nil {
		data[100]++
		err = os.WriteFile(dir+"/"+extensionFile, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	typed("put --nodes-with rack=a "+dir, "has changed since it was built", true)
	typed("list", `ON\n$`, false)
}
