// Command runink-connect-smb runs the connector in connectors/smb.
package main

import "github.com/runink/runink/connectors/smb"

func main() { smb.Main() }
