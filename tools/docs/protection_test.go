package docs

import "maps"

// The commands that protect personal data need a cluster.
func init() {
	maps.Copy(elsewhere, map[string]string{
		"runink herd mask analytics on":                                       "TestLakeToWarehouse, with its own herd",
		"runink forget ann@example.com --herd analytics --reference DSR-1042": "TestForgetting, with its own values",
		"runink forget 4711 --column customer_id --herd analytics --dry-run":  "TestForgetting, with its own values",
		"runink forget --list":                                                "TestForgetting",
	})
}
