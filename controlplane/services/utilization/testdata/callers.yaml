UtilizationService/Get: [viewer, runner, admin, operator]
UtilizationService/ListRuns: [viewer, runner, admin, operator]
