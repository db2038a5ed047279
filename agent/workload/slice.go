package workload

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/slice/keeper"
)

// IsSocketClosed reports whether err means that the socket was closed.
func IsSocketClosed(err error) bool {
	return errs.IsAny(err, syscall.EPIPE, syscall.ECONNRESET, os.ErrClosed)
}

// WithHint formats an error together with its hint, for use in a status.
func WithHint(err error) string {
	if hint := errs.HintOf(err); hint != "" {
		return err.Error() + "; " + hint
	}
	return err.Error()
}

// HasRemotePeers reports whether the slice exchanges traffic with a slice on another node.
func HasRemotePeers(assignment *apiv1.SliceAssignment, node string) bool {
	for _, e := range assignment.Edges {
		if e.PeerNode != node {
			return true
		}
	}
	return len(assignment.JobPeers) > 0 || SharesTasks(assignment)
}

// PlanSlices returns the names in the plan of all slices that the process runs.
func PlanSlices(assignment *apiv1.SliceAssignment) []string {
	names := []string{PlanSlice(assignment)}
	for i := 1; i < len(assignment.Members); i++ {
		names = append(names, assignment.Members[i].Slice)
	}
	return names
}

// StagingPath returns the staging file, in an attempt's directory, of the output with the given index. Names from a
// plan are never used in paths.
func StagingPath(dir string, output int) string {
	return filepath.Join(dir, "output-"+strconv.Itoa(output))
}

// NewLaunchSpec returns the part of a launch that all workloads share. bundle is the directory that the slice sees as
// /bundle.
func NewLaunchSpec(id string, assignment *apiv1.SliceAssignment, bundle string) *keeper.LaunchSpec {
	return &keeper.LaunchSpec{
		ID: id, Run: assignment.Key.Run, Slice: assignment.Key.Slice, Epoch: assignment.Key.Epoch, Herd: assignment.Herd, Bundle: bundle,
		Limits: keeper.Limits{MilliCPU: assignment.GetLimits().GetMilliCpu(), Memory: assignment.GetLimits().GetMemory()},
	}
}

// ChunkReader returns a function that reads the next chunk from a connection.
func ChunkReader(c net.Conn) func() ([]byte, error) {
	buf := make([]byte, 32<<10)
	return func() ([]byte, error) {
		n, err := c.Read(buf)
		return bytes.Clone(buf[:n]), err
	}
}
