AuditService/List: [operator]
AuditService/RecordReads: [control]
