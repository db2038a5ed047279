BackupService/Set: [operator]
BackupService/Get: [operator]
BackupService/Start: [operator]
BackupService/GetKey: [operator]
