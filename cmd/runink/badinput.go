package main

import "github.com/runink/runink/internal/errs"

// badInput reports an invalid argument, flag or file. Unlike badUsage, it leaves the hint to the caller.
func badInput(c command, format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, c.CommandPath(), format, args...)
}

// missingFlag reports that a required flag has no value.
func missingFlag(op, flag string) *errs.Error {
	return errs.E(errs.Invalid, op, "a value is required").WithField(flag)
}

// badFingerprint reports that the value of a flag is not the fingerprint of a key.
func badFingerprint(op, flag, value string) *errs.Error {
	return errs.E(errs.Invalid, op, "%q is not \"sha256:\" followed by 64 hexadecimal digits", value).WithField(flag)
}
