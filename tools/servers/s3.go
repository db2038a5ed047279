package servers

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// S3 is a server of that protocol: versitygw, MinIO or Ceph's gateway.
type S3 struct {
	Endpoint    string // a URL
	Key, Secret string
	dir         string
	address     string
	command     func() *exec.Cmd
	process     *process
}

func newS3(t Owner) *S3 {
	t.Helper()
	s := &S3{Key: "test", Secret: "testsecret", dir: t.TempDir(), address: freeAddress(t)}
	s.Endpoint = "http://" + s.address
	return s
}

// StartS3 starts versitygw without buckets. It ends with the test.
func StartS3(t Owner) *S3 {
	t.Helper()
	s := newS3(t)
	s.command = func() *exec.Cmd {
		cmd := exec.Command(built(t, "versitygw"), "--port", s.address, "--quiet", "posix", s.dir)
		cmd.Env = environment("ROOT_ACCESS_KEY="+s.Key, "ROOT_SECRET_KEY="+s.Secret)
		return cmd
	}
	s.Restart(t)
	return s
}

// StartMinIO is StartS3 for MinIO, which `make test-minio` installs.
func StartMinIO(t Owner) *S3 {
	t.Helper()
	s := newS3(t)
	s.command = func() *exec.Cmd {
		cmd := exec.Command(installed(t, "build/minio/bin/minio"), "server", "--quiet", "--certs-dir", filepath.Join(s.dir, "certs"), "--address", s.address, filepath.Join(s.dir, "data"))
		cmd.Env = environment("MINIO_ROOT_USER="+s.Key, "MINIO_ROOT_PASSWORD="+s.Secret, "MINIO_UPDATE=off", "MINIO_BROWSER=off")
		return cmd
	}
	s.Restart(t)
	return s
}

// Stop kills the server.
func (s *S3) Stop(t Owner) {
	t.Helper()
	s.process.end(t, syscall.SIGKILL)
}

// Restart starts a server that was stopped, with the same data, at the same address.
func (s *S3) Restart(t Owner) {
	t.Helper()
	s.process = start(t, s.address, s.command(), syscall.SIGKILL)
}

// Bucket makes an empty bucket in versitygw.
func (s *S3) Bucket(t Owner, name string) {
	t.Helper()
	if err := os.Mkdir(filepath.Join(s.dir, name), 0o755); err != nil {
		t.Fatal(err)
	}
}
