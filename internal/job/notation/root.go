package notation

import (
	"strings"

	"github.com/runink/runink/internal/errs"
)

// CheckRoot refuses the names of images that other container tools take and nodes cannot read.
func CheckRoot(name string) error {
	switch {
	case strings.Contains(name, "://"):
		return errs.E(errs.Invalid, "", "nodes do not pull images").WithHint("`skopeo copy docker://IMAGE oci-archive:FILE` makes a file that they read")
	case strings.HasSuffix(name, ".sif"), strings.HasSuffix(name, ".sqsh"):
		return errs.E(errs.Invalid, "", "nodes do not read SIF or SquashFS files").WithHint("unpack the image into a shared folder, and name that")
	}
	return nil
}
