package smb

import (
	"errors"
	"fmt"
	"io/fs"
	"net"

	"github.com/cloudsoda/go-smb2"

	"github.com/runink/runink/sdk/connector"
)

// NTSTATUS codes, from section 2.3 of [MS-ERREF].
const (
	statusSharingViolation   = 0xC0000043
	statusQuotaExceeded      = 0xC0000044
	statusLockConflict       = 0xC0000054
	statusLogonFailure       = 0xC000006D
	statusRestricted         = 0xC000006E
	statusPasswordExpired    = 0xC0000071
	statusAccountDisabled    = 0xC0000072
	statusDiskFull           = 0xC000007F
	statusWriteProtected     = 0xC00000A2
	statusFileIsADirectory   = 0xC00000BA
	statusNetworkNameDeleted = 0xC00000C9
	statusNoSuchShare        = 0xC00000CC
	statusNotADirectory      = 0xC0000103
	statusUserSessionDeleted = 0xC0000203
	statusAccountLockedOut   = 0xC0000234
	statusPathNotCovered     = 0xC0000257
	statusSessionExpired     = 0xC000035C
)

// statusOf returns the status code with which the server rejected a request, or 0 for any other error.
func statusOf(err error) uint32 {
	if e, ok := errors.AsType[*smb2.ResponseError](err); ok {
		return e.Code
	}
	return 0
}

// isConnectionError reports whether a request failed because of its connection, so that it may succeed after
// reconnecting.
func isConnectionError(err error) bool {
	if _, ok := errors.AsType[*smb2.TransportError](err); ok {
		return true
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		dnsErr, isDNSError := errors.AsType[*net.DNSError](err)
		connErr, isConnErr := errors.AsType[*connector.Error](e.Err)
		return (!isDNSError || !dnsErr.IsNotFound) && (!isConnErr || !connErr.Permanent)
	}
	switch statusOf(err) {
	case statusNetworkNameDeleted, statusUserSessionDeleted, statusSessionExpired:
		return true
	}
	return errors.Is(err, smb2.ErrRequestNotAccepted)
}

// isBusy reports whether another client has the file open in a conflicting mode.
func isBusy(err error) bool {
	s := statusOf(err)
	return s == statusSharingViolation || s == statusLockConflict
}

// explain prefixes err with the operation that failed, and adds a hint.
func explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	operation := fmt.Sprintf(format, args...)
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent}
	}
	out := &connector.Error{Err: fmt.Errorf("%s: %w", operation, err)}
	out.Hint, out.Permanent = hintFor(err)
	return out
}

// hintFor returns the hint for an error, and whether the error will persist until a user intervenes.
func hintFor(err error) (hint string, permanent bool) {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "check the URI; a directory's URI must end with a slash", true
	case errors.Is(err, fs.ErrPermission):
		return "grant the user permission to read or write this path", true
	}
	switch statusOf(err) {
	case statusLogonFailure, statusRestricted:
		return `check the user name and password; specify a domain user as DOMAIN\USER`, true
	case statusPasswordExpired, statusAccountDisabled, statusAccountLockedOut:
		return "renew the user's password, or enable or unlock the account", true
	case statusNoSuchShare:
		return "check the share name; `smbclient -L SERVER` lists a server's shares", true
	case statusPathNotCovered:
		return "use the server and share that actually hold the directory; DFS links are not followed", true
	case statusWriteProtected:
		return "use a writable share", true
	case statusFileIsADirectory:
		return "end a directory's URI with a slash", true
	case statusDiskFull, statusQuotaExceeded:
		return "free up space on the share", false
	case statusSharingViolation, statusLockConflict:
		return "close the file in the application that has it open", false
	}
	if _, ok := errors.AsType[*net.OpError](err); ok {
		return "check that the server is running and that its host name is correct", false
	}
	return "", false
}
