package job

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestHangingHostDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dirs hostDirs
		serverBack := make(chan struct{})
		first := dirs.lookUp("/nfs/home", func(string) { <-serverBack })
		second := dirs.lookUp("/nfs/home", func(string) { t.Error("a second thread waits for the same path") })
		<-dirs.lookUp(t.TempDir(), resolvePath)
		if err := dirs.check(time.Second); err != nil {
			t.Errorf("before the timeout: %v", err)
		}
		time.Sleep(time.Minute)
		if err := dirs.check(time.Second); err == nil || !strings.Contains(err.Error(), "/nfs/home") {
			t.Errorf("after the timeout: %v", err)
		}
		close(serverBack)
		<-first
		<-second
		if err := dirs.check(time.Second); err != nil {
			t.Errorf("after the outage: %v", err)
		}
	})
}
