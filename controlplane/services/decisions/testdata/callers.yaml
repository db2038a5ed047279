SchedulerService/Decisions: [operator]
