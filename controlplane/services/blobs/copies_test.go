package blobs

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
)

func TestStalledReadersDoNotBlockOtherHerds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		content := make([]byte, 3*artifacts.ChunkSize+5)
		if _, err := rand.NewChaCha8([32]byte{}).Read(content); err != nil {
			t.Fatal(err)
		}
		copies, resume := NewMaskedCopies(), make(chan struct{})
		download := func(herd string, req *v1.DownloadBlobRequest, stalls bool) time.Duration {
			var got bytes.Buffer
			start := time.Now()
			err := copies.send(t.Context(), herd, req, func(_ context.Context, w io.Writer) error {
				_, err := w.Write(content)
				return err
			}, func(data []byte) error {
				got.Write(data)
				if stalls {
					<-resume
				}
				return nil
			})
			if err != nil || !bytes.Equal(got.Bytes(), content[req.Offset:]) {
				t.Errorf("herd %s received %d bytes that do not match the blob's content: %v", herd, got.Len(), err)
			}
			return time.Since(start)
		}
		var readers sync.WaitGroup
		for _, herd := range []string{"a", "a", "b", "b", "c", "c"} {
			readers.Go(func() { download(herd, &v1.DownloadBlobRequest{Offset: 7}, true) })
		}
		synctest.Wait()
		if took := download("d", &v1.DownloadBlobRequest{}, false); took > 0 {
			t.Errorf("a download by another herd waited for %v, want no wait", took)
		}
		if took := download("a", &v1.DownloadBlobRequest{MaxRows: 20}, false); took > 0 {
			t.Errorf("a preview waited for %v, want no wait", took)
		}
		if took := download("a", &v1.DownloadBlobRequest{}, false); took != readerStallTimeout {
			t.Errorf("a third download by the same herd waited for %v, want readerStallTimeout", took)
		}
		time.Sleep(time.Minute)
		close(resume)
		readers.Wait()
	})
}
