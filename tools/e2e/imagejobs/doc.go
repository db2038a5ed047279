// Package imagejobs tests batch jobs on machines that have booted the image.
package imagejobs
