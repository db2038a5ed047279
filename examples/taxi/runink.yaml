name: taxi
vars:
  zone: America/New_York
targets:
  dev:
    herd: dev
    vars: {min_trips: 1}
  prod:
    herd: prod
    account: ci
    vars: {min_trips: 10}
