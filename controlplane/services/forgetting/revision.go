package forgetting

import "github.com/runink/runink/controlplane/barn"

// Revision returns a number that changes when a request of a herd begins or ends.
func Revision(r barn.Reader, herd string) (revision uint64) {
	// Requests overlap, so the newest need not be the last to end. The limit is there because each query calls this.
	remaining := 256
	r.Range(string(records)+herd+"/", func(_ string, v barn.Value) bool {
		revision = max(revision, v.Rev)
		remaining--
		return remaining > 0
	})
	return revision
}
