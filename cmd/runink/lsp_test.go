package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

func init() { parsedOnly["runink lsp"] = "waits for an editor; see TestNeovim" }

// TestNeovim edits a pipeline in Neovim, with the set-up that users install.
//
//test:covers cmd/runink pipeline/lsp editors/neovim
func TestNeovim(t *testing.T) {
	testenv.Needs(t, "Neovim")
	bin := filepath.Dir(installKeyedConnector(t))
	self, err1 := os.Executable()
	setup, err2 := filepath.Abs("../../editors/neovim/runink.lua")
	script, err3 := filepath.Abs("testdata/neovim.lua")
	if err := errors.Join(err1, err2, err3, os.Symlink(self, filepath.Join(bin, "runink"))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "nvim", "--headless", "-n", "-i", "NONE", "-u", setup, "-S", script)
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), asBinary+"=1", "XDG_CONFIG_HOME="+bin, "XDG_DATA_HOME="+bin, "XDG_STATE_HOME="+bin, "XDG_CACHE_HOME="+bin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
