// Package drivers tests extensions, RDMA and the diagnosis of nodes on machines that boot the metal image.
package drivers
