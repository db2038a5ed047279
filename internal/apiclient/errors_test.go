package apiclient

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/runink/runink/internal/errs"
)

// The cause of a connection failure is reported without gRPC's prefix and quotes.
func TestNoConnection(t *testing.T) {
	for name, tt := range map[string]struct {
		message, want string
		kind          errs.Kind
	}{
		"unreachable": {
			`connection error: desc = "transport: Error while dialing: dial tcp 10.0.0.12:7460: connect: no route to host"`,
			"reach the control plane: dial tcp 10.0.0.12:7460: connect: no route to host", errs.Unavailable,
		},
		"another key": {
			`connection error: desc = "transport: authentication handshake failed: verify server: its key is sha256:aa, not sha256:bb"`,
			"reach the control plane: verify server: its key is sha256:aa, not sha256:bb", errs.Unauthenticated,
		},
		"nested quotes and surrounding text": {
			`last connection error: connection error: desc = "transport: authentication handshake failed: verify server: it is node \"n2\"" (twice)`,
			`reach the control plane: verify server: it is node "n2" (twice)`, errs.Unauthenticated,
		},
		"our certificate is rejected": {
			`connection error: desc = "error reading server preface: remote error: tls: bad certificate"`,
			"reach the control plane: the server rejected our certificate: error reading server preface: remote error: tls: bad certificate", errs.Unauthenticated,
		},
		"not quoted":    {"connection error: desc = none", "reach the control plane: connection error: desc = none", errs.Unavailable},
		"other message": {"the connection is draining", "reach the control plane: the connection is draining", errs.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			err := FromStatus("/runink.v1.BootstrapService/Offer", status.Error(codes.Unavailable, tt.message))
			if err.Error() != tt.want || !errors.Is(err, tt.kind) || errs.HintOf(err) == "" {
				t.Errorf("error = %q, hint = %q; want kind %s, message %q and a hint", err, errs.HintOf(err), tt.kind, tt.want)
			}
			if st, ok := status.FromError(err); !ok || st.Code() != codes.Unavailable {
				t.Errorf("the error is no longer a status: %v", st)
			}
		})
	}
}

// A timeout in a handler means that the server was reached, so the error does not mention addresses.
func TestDeadlineIsNotAConnectionError(t *testing.T) {
	err := FromStatus("/runink.v1.RunService/Submit", Status(context.DeadlineExceeded, nil))
	if want := "Submit: context deadline exceeded"; err.Error() != want || !errors.Is(err, errs.Timeout) || errs.HintOf(err) != "" {
		t.Errorf("error = %q, hint = %q; want %q and no hint", err, errs.HintOf(err), want)
	}
}

// A server that cannot read a plan advises a rebuild of the bundle, which gives the same plan.
func TestPlanOfANewerRelease(t *testing.T) {
	refusal := errs.E(errs.Invalid, "read bundle", "plan.json: unsupported plan version 6: this binary supports versions 1 to 5").
		WithField("bundle").WithHint("rebuild the bundle with `runink build`")
	err := FromStatus("/runink.v1.RunService/Submit", Status(refusal, nil))
	if hint := errs.HintOf(err); !strings.Contains(hint, "upgrade the cluster") {
		t.Errorf("hint = %q, want the upgrade step", hint)
	}
}
