AuditService/List: [operator]
