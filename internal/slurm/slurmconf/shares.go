package slurmconf

import (
	"strconv"
	"strings"
)

const (
	// sharesOfParent is the value that a dump contains for Fairshare=parent.
	sharesOfParent = "2147483647"
	// maxShares is the most that an account or a user can have. Some sites give each as many as it has core hours.
	maxShares = 1_000_000
)

func isShares(s setting) bool { return s.is("Fairshare", "Share", "Shares") }

// scaleShares finds the numbers by which the shares of all accounts, and those of all users, must be divided.
func (im *importer) scaleShares() {
	im.shareDivisors = map[bool]int64{false: 1, true: 1}
	for _, e := range im.dump {
		isUser := e[0].is("User")
		for _, s := range e[1:] {
			n, err := strconv.ParseUint(s.value, 10, 32)
			if err == nil && isShares(s) && s.value != sharesOfParent && !e[0].is("Cluster") {
				im.shareDivisors[isUser] = max(im.shareDivisors[isUser], (int64(n)+maxShares-1)/maxShares)
			}
		}
	}
}

func (im *importer) shares(s setting, owner string, isUser bool) int64 {
	if strings.EqualFold(s.value, "parent") || s.value == sharesOfParent || s.value == "0" {
		im.reportSkipped(s, "%s gets 1 share", owner)
		return 1
	}
	divisor := im.shareDivisors[isUser]
	if divisor == 1 {
		im.reportImported(s, "%s", owner)
		return im.count(s)
	}
	im.reportSkipped(s, "shares are divided by %d and rounded up, because Runink allows at most %d", divisor, maxShares)
	return (im.count(s) + divisor - 1) / divisor
}
