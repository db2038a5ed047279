// Package imagesteps tests Python steps on a node that booted the image.
package imagesteps
