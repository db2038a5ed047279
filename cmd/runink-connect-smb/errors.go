package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"

	"github.com/cloudsoda/go-smb2"

	"github.com/runink/runink/sdk/connector"
)

// Codes of servers, from section 2.3 of [MS-ERREF].
const (
	statusSharingViolation = 0xC0000043
	statusQuotaExceeded    = 0xC0000044
	statusLockConflict     = 0xC0000054
	statusLogonFailure     = 0xC000006D
	statusRestricted       = 0xC000006E
	statusPasswordExpired  = 0xC0000071
	statusAccountDisabled  = 0xC0000072
	statusDiskFull         = 0xC000007F
	statusWriteProtected   = 0xC00000A2
	statusIsFolder         = 0xC00000BA
	statusNetworkNameGone  = 0xC00000C9
	statusNoSuchShare      = 0xC00000CC
	statusNoFolder         = 0xC0000103
	statusSessionGone      = 0xC0000203
	statusAccountLockedOut = 0xC0000234
	statusElsewhere        = 0xC0000257
	statusSessionExpired   = 0xC000035C
)

// statusOf returns the code that a server refused a request with, 0 if it did not.
func statusOf(err error) uint32 {
	if e, ok := errors.AsType[*smb2.ResponseError](err); ok {
		return e.Code
	}
	return 0
}

// broken reports whether a request failed because of its connection, so that one on another connection may do better.
func broken(err error) bool {
	if _, ok := errors.AsType[*smb2.TransportError](err); ok {
		return true
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		dns, unknown := errors.AsType[*net.DNSError](err)
		refusal, refused := errors.AsType[*connector.Error](e.Err)
		return (!unknown || !dns.IsNotFound) && (!refused || !refusal.Permanent)
	}
	switch statusOf(err) {
	case statusNetworkNameGone, statusSessionGone, statusSessionExpired:
		return true
	}
	return errors.Is(err, smb2.ErrRequestNotAccepted)
}

// busy reports whether somebody else has the file open in a way that forbids what was asked.
func busy(err error) bool {
	s := statusOf(err)
	return s == statusSharingViolation || s == statusLockConflict
}

// explain says what a request was for, and what the user can do about its error.
func explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	doing := fmt.Sprintf(format, args...)
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent}
	}
	out := &connector.Error{Err: fmt.Errorf("%s: %w", doing, err)}
	out.Hint, out.Permanent = advice(err)
	return out
}

// advice returns the next step after an error, and whether it stays until somebody acts.
func advice(err error) (hint string, permanent bool) {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "see whether the URI is right; that of a folder ends with a slash", true
	case errors.Is(err, fs.ErrPermission):
		return "have the user allowed to read or write there", true
	}
	switch statusOf(err) {
	case statusLogonFailure, statusRestricted:
		return `see whether user and password are right; a user of a domain is DOMAIN\USER`, true
	case statusPasswordExpired, statusAccountDisabled, statusAccountLockedOut:
		return "have the user's account made valid", true
	case statusNoSuchShare:
		return "see whether the share's name is right: `smbclient -L SERVER` lists those of a server", true
	case statusElsewhere:
		return "write the server and share that the folder is on: links of DFS are not followed", true
	case statusWriteProtected:
		return "name a share that can be written", true
	case statusIsFolder:
		return "end the URI of a folder with a slash", true
	case statusDiskFull, statusQuotaExceeded:
		return "make room on the share", false
	case statusSharingViolation, statusLockConflict:
		return "close the file where it is open", false
	}
	if _, ok := errors.AsType[*net.OpError](err); ok {
		return "see whether the server runs, and whether its name is right", false
	}
	return "", false
}
