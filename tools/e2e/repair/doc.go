// Package repair follows docs/operate/repair.md on nodes that run the Runink image.
package repair
