HealthService/Check: [viewer, runner, admin, operator]
HealthService/CheckReplica: [control]
