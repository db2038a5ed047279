package connect

// Schemes lists the URI schemes of the connectors that ship with Runink. Each connector is in
// connectors/SCHEME.
var Schemes = []string{"delta", "http", "iceberg", "kafka", "mysql", "nats", "postgres", "push", "s3", "smb"}
