package servers

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// Proxy starts a proxy for the server that listens on host, and returns its endpoint. intercept sees each request
// first and reports whether it has responded.
func (s *S3) Proxy(t Owner, host string, intercept func(http.ResponseWriter, *http.Request) (answered bool)) string {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.address})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	front := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			proxy.ServeHTTP(w, r)
		}
	})}}
	front.Start()
	t.Cleanup(front.Close)
	return front.URL
}

// DiskFull responds to uploads like a server that is out of disk space. Pass it to Proxy.
func DiskFull(w http.ResponseWriter, r *http.Request) (answered bool) {
	if r.Method != http.MethodPut {
		return false
	}
	http.Error(w, "<Error><Code>XMinioStorageFull</Code></Error>", http.StatusInsufficientStorage)
	return true
}

// ObjectLock rejects uploads without a checksum, as Amazon does in a bucket with default retention. Pass it to Proxy.
func ObjectLock(w http.ResponseWriter, r *http.Request) (answered bool) {
	if r.Method != http.MethodPut {
		return false
	}
	for name := range r.Header {
		if name == "Content-Md5" || strings.HasPrefix(name, "X-Amz-Checksum-") {
			return false
		}
	}
	http.Error(w, "<Error><Code>InvalidRequest</Code><Message>A checksum is required with Object Lock</Message></Error>", http.StatusBadRequest)
	return true
}

// OrderByStart returns a function for Proxy that orders the writes of a key as Amazon does in a bucket with versions.
// If the key was written or deleted after an upload started, its completion succeeds but changes nothing. See
// "Concurrent multipart upload operations" in the S3 user guide. It works only with versitygw.
func (s *S3) OrderByStart() func(http.ResponseWriter, *http.Request) (answered bool) {
	var mu sync.Mutex
	var clock int
	started, written := map[string]int{}, map[string]int{} // by upload, and by path
	return func(w http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		clock++
		upload := r.URL.Query().Get("uploadId")
		switch isCompletion := upload != "" && r.Method == http.MethodPost; {
		case upload == "" && (r.Method == http.MethodPut || r.Method == http.MethodDelete):
			written[r.URL.Path] = clock
		case upload != "" && started[upload] == 0: // The first part stands for the start, whose response is not seen here.
			started[upload] = clock
		case isCompletion && started[upload] < written[r.URL.Path]:
			s.discardUpload(w, upload)
			return true
		case isCompletion:
			written[r.URL.Path] = started[upload]
		}
		return false
	}
}

// discardUpload removes an upload, and reports that it has been completed.
func (s *S3) discardUpload(w http.ResponseWriter, upload string) {
	dirs, err := filepath.Glob(filepath.Join(s.dir, "*", ".sgwtmp", "multipart", "*", upload))
	if err == nil && len(dirs) != 1 {
		http.Error(w, "<Error><Code>NoSuchUpload</Code></Error>", http.StatusNotFound)
	} else if err != nil || os.RemoveAll(dirs[0]) != nil {
		http.Error(w, "<Error><Code>InternalError</Code></Error>", http.StatusInternalServerError)
	} else {
		fmt.Fprint(w, `<CompleteMultipartUploadResult><ETag>"0-1"</ETag></CompleteMultipartUploadResult>`)
	}
}

// File returns the path at which versitygw stores the object or directory for an s3:// URI.
func (s *S3) File(uri string) string { return filepath.Join(s.dir, strings.TrimPrefix(uri, "s3://")) }
