GovernanceService/Lineage: [viewer, runner, admin, operator]
GovernanceService/ListDatasets: [viewer, runner, admin, operator]
GovernanceService/OpenLineage: [viewer, runner, admin, operator]
