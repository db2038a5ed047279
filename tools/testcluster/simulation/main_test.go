package simulation

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the heap is small, and with the default, collecting it takes a ninth of TestSeeds
	m.Run()
}
