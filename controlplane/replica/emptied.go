package replica

import (
	"strings"

	"google.golang.org/grpc/status"

	"github.com/runink/runink/internal/errs"
)

const emptiedPrefix = "this control node has discarded its damaged state: "

// Emptied returns the error with which a replica responds to every call while it has no state.
func Emptied(damage string) error {
	return errs.E(errs.Unavailable, "", "%s%s", emptiedPrefix, damage).
		WithHint("it copies the state from a leader; if no other control node is left, run `runink cluster bootstrap --from BACKUP`")
}

// DamageIn returns the damage in a peer's Emptied error, or "".
func DamageIn(err error) string {
	_, damage, _ := strings.Cut(status.Convert(err).Message(), emptiedPrefix)
	return damage
}
