// Package netboot has no code of its own: its tests (build tag cluster) boot machines from the
// network, by the ROM of a card and by UEFI's own PXE, to a Ready worker.
//
// `runink netboot` runs as it would on an ordinary host: in a network namespace of its own,
// with an interface that is a port of the machines' switch. The switch's own DHCP server gives
// the addresses. TestNetworkBoot has a control node, which boots machines itself, too, with its own
// image: which of the two services a machine hears is a filter at its port of the switch.
//
// The tests of Secure Boot are here too, also those from media, because they share one set-up.
package netboot
