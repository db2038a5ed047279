package netboot

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"os"
	"sync"

	"github.com/insomniacslk/dhcp/iana"

	"github.com/runink/runink/internal/uki"
)

// signedImage serves the folder of a signed image. Every machine gets it: it holds no secret, and takes no words from us.
type signedImage struct {
	dir string
	log *slog.Logger

	mu    sync.Mutex
	seen  [2]fileState
	image *uki.Image
}

// present returns the folder's image. While that is damaged it returns the one before, and the first time an error too.
func (s *signedImage) present() (*uki.Image, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := [2]fileState{stateOf(s.dir, uki.File), stateOf(s.dir, uki.SignatureFile)}
	if now == s.seen && s.image != nil {
		return s.image, nil
	}
	s.seen = now
	img, err := uki.Load(os.DirFS(s.dir), "")
	if err == nil {
		s.image = img
		s.log.Info("a signed image", "id", img.ID)
	}
	return s.image, err
}

func (s *signedImage) served() *uki.Image {
	img, err := s.present()
	if err != nil {
		s.log.Warn("the image folder holds no whole image; the one before is served", "folder", s.dir, "err", err)
	}
	return img
}

func (h *web) signedHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /boot.ipxe", func(w http.ResponseWriter, _ *http.Request) {
		// iPXE always passes a command line, and until Secure Boot is on, that replaces the signed one. Its first word
		// is the name, which must not look like a key of ours.
		h.script(w, lines("#!ipxe", "chain --autofree --name image "+h.base+"/"+uki.File+" "+h.signed.served().Cmdline+" ||",
			echo("the signed image did not start. The transfer failed, or the firmware lacks the keys of this site"), nextDevice))
	})
	serve := func(name, contentType string, of func(*uki.Image) []byte) {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			img := h.signed.served()
			h.log.Info("a machine asks for the signed image", "address", r.RemoteAddr, "file", name)
			w.Header().Set("Content-Type", contentType)
			w.Header().Set("Cache-Control", "no-cache")
			serveFile(w, r, io.NewSectionReader(bytes.NewReader(of(img)), 0, int64(len(of(img)))))
		})
	}
	serve(uki.File, "application/efi", func(img *uki.Image) []byte { return img.Program })
	serve(uki.SignatureFile, "application/json", func(img *uki.Image) []byte { return img.Signature })
	return mux
}

// openSigned is what Open reads of a signed image. Only its own iPXE is offered, because firmware refuses another.
func (s *Server) openSigned(dir string, log *slog.Logger) error {
	s.web.signed = &signedImage{dir: dir, log: log}
	img, err := s.web.signed.present()
	if err != nil {
		return err
	}
	s.proxy.signedFor = iana.EFI_X86_64_HTTP
	if img.Arch == "arm64" {
		s.proxy.signedFor = iana.EFI_ARM64_HTTP
	}
	s.proxy.signed = s.web.base + "/" + uki.File
	var names []string
	if s.proxy.signedIPXE = stateOf(dir, uki.IPXEFile) != (fileState{}); s.proxy.signedIPXE {
		names = append(names, uki.IPXEFile)
	} else {
		log.Warn("machines can boot by UEFI HTTP, but not by PXE", "hint", "for PXE, sign with --ipxe "+DefaultIPXE)
	}
	s.tftp, err = readPrograms(dir, names, s.log)
	return err
}
