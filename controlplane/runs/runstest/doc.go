// Package runstest gives tests a real replica of Barn with the commands of package lifecycle.
package runstest
