// Package packages has no code of its own. Its script package.sh is `make package`; its tests
// install Runink in each way that docs/start/install.md names, and use it there.
package packages
