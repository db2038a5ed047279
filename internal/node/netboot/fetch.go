package netboot

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/uki"
)

// FetchSigned copies the signed image that a boot host serves into dir. The caller checks its signature.
func FetchSigned(ctx context.Context, host netip.AddrPort, dir string) error {
	client := newClient(uki.MaxBytes / httpMinRate * time.Second)
	for _, name := range []string{uki.SignatureFile, uki.File} {
		if err := download(ctx, client, "http://"+host.String()+"/"+name, filepath.Join(dir, name)); err != nil {
			return errs.E(errs.Unavailable, "fetch "+name, "%w", err).WithField("runink.boothost").WithHint("serve the signed image at %s with `runink netboot`", host)
		}
	}
	return nil
}

func newClient(timeout time.Duration) *http.Client {
	return &http.Client{
		Transport:     &http.Transport{ResponseHeaderTimeout: httpResponseTimeout, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       timeout,
	}
}

func openURL(ctx context.Context, client *http.Client, url string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(errors.New(resp.Status), resp.Body.Close())
	}
	return resp.Body, nil
}

func download(ctx context.Context, client *http.Client, url, file string) error {
	body, err := openURL(ctx, client, url)
	if err != nil {
		return err
	}
	defer body.Close()
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, io.LimitReader(body, uki.MaxBytes))
	return errors.Join(err, f.Close())
}
