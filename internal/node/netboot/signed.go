package netboot

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"

	"github.com/insomniacslk/dhcp/iana"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/uki"
)

// signedImage serves the directory of a signed image. Any machine can fetch it, because it contains no secrets and
// the server adds no kernel arguments.
type signedImage struct {
	dir string
	log *slog.Logger

	mu        sync.Mutex
	lastState [2]fileState
	image     *uki.Image
}

// current returns the directory's image. While the files are corrupt, it returns the previous image. Only the first
// call after the files change also returns the error.
func (s *signedImage) current() (*uki.Image, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := [2]fileState{statFile(s.dir, uki.File), statFile(s.dir, uki.SignatureFile)}
	if state == s.lastState && s.image != nil {
		return s.image, nil
	}
	s.lastState = state
	img, err := uki.Load(os.DirFS(s.dir), "")
	if err == nil {
		s.image = img
		s.log.Info("loaded signed image", "id", img.ID)
	}
	return s.image, err
}

func (s *signedImage) currentOrPrevious() *uki.Image {
	img, err := s.current()
	if err != nil {
		s.log.Warn("image directory is incomplete; serving the previous image", "folder", s.dir, "err", err)
	}
	return img
}

// describe returns the cluster that the image names. Its command line need not be a complete configuration.
func (s *signedImage) describe(context.Context) (c Cluster, err error) {
	for arg := range strings.FieldsSeq(s.currentOrPrevious().Cmdline) {
		switch key, value, _ := strings.Cut(arg, "="); key {
		case nodecfg.Prefix + "ca":
			c.Roots = []string{value}
		case nodecfg.Prefix + "join":
			c.Addresses = strings.Split(value, ",")
		}
	}
	return c, nil
}

func (h *httpServer) signedHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /boot.ipxe", func(w http.ResponseWriter, _ *http.Request) {
		// Repeat the signed command line here. iPXE always passes a command line, which replaces the signed one if
		// Secure Boot is off. iPXE passes the image name as the first argument, so that name must not look like a
		// Runink key.
		h.writeScript(w, lines("#!ipxe", ":fetch", "imgfetch --name image "+h.base+"/"+uki.File+" || goto failed",
			"chain --autofree image "+h.signed.currentOrPrevious().Cmdline+" ||",
			echo("the signed image did not start. The firmware may not have the site keys"), nextDevice,
			":failed", echo("this machine could not fetch its image. It will retry"), retryPrompt(), "goto fetch"))
	})
	mux.HandleFunc("GET "+clusterPath, h.handleCluster)
	serve := func(name, contentType string, content func(*uki.Image) []byte) {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			img := h.signed.currentOrPrevious()
			h.log.Info("machine requested the signed image", "address", r.RemoteAddr, "file", name)
			w.Header().Set("Content-Type", contentType)
			w.Header().Set("Cache-Control", "no-cache")
			serveFile(w, r, io.NewSectionReader(bytes.NewReader(content(img)), 0, int64(len(content(img)))))
		})
	}
	serve(uki.File, "application/efi", func(img *uki.Image) []byte { return img.Program })
	serve(uki.SignatureFile, "application/json", func(img *uki.Image) []byte { return img.Signature })
	return mux
}

// openSigned loads a signed image for Open. It offers only the iPXE binary that was signed with the image, because
// the firmware would reject any other iPXE binary.
func (s *Server) openSigned(dir string, log *slog.Logger) error {
	s.web.signed = &signedImage{dir: dir, log: log}
	s.web.describe = s.web.signed.describe
	img, err := s.web.signed.current()
	if err != nil {
		return err
	}
	s.proxy.signedArch = iana.EFI_X86_64_HTTP
	if img.Arch == "arm64" {
		s.proxy.signedArch = iana.EFI_ARM64_HTTP
	}
	s.proxy.signedURL = s.web.base + "/" + uki.File
	var names []string
	if s.proxy.signedIPXE = statFile(dir, uki.IPXEFile) != (fileState{}); s.proxy.signedIPXE {
		names = append(names, uki.IPXEFile)
	} else {
		log.Warn("machines can boot by UEFI HTTP, but not by PXE", "hint", "for PXE, sign with --ipxe "+DefaultIPXE)
	}
	s.tftp, err = readTFTPFiles(dir, names, s.log)
	return err
}
