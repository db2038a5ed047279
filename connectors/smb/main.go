// Package smb is the connector for smb:// URIs, which name shares on Windows, Samba and NAS devices.
//
// A source reads files in ranges and pins each file by its modification time. A sink first writes all files of a
// publication to a staging directory on the share, and then renames them into place.
package smb

import "github.com/runink/runink/sdk/connector"

// Main is the main function of runink-connect-smb.
func Main() { connector.Main(&client{}) }
