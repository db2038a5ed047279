package system

import (
	"crypto/sha256"
	"fmt"
)

// Version is what a node trusts of a system or an extension: SystemVersion of the API.
type Version interface {
	GetDigest() string
	GetRootHash() string
	GetBlocks() int64
	GetHooks() bool
	GetKernel() string
}

// SignedDigest returns the digest that the signature of a version names. The file's own digest would not do, because the kernel
// verifies a cached file by the root hash alone.
func SignedDigest(v Version) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %d %t %q", v.GetDigest(), v.GetRootHash(), v.GetBlocks(), v.GetHooks(), v.GetKernel())))
}
