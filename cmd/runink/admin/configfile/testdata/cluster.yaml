herds:
  - name: lab
    quota:
      milli_cpu: 64000
      memory: 256Gi
      named:
        gpu: 8
    egress: ['db.example.org:5432']
service_accounts:
  - herd: lab
    name: ci
    role: runner
    description: Müller's nightly builds
login: {}
node_labels:
  - nodes: n[1-4],gpu[01-08]
    labels:
      pool: batch
      submit-host: "true"
site:
  budgets:
    - name: lab
      cpu_seconds: 48000h
      gpu_seconds: 0
  users:
    - name: ada
      uid: 2001
      gid: 2000
      groups: [2100, 2200]
      herds: [lab]
  partitions:
    - name: batch
      selector: pool=batch
      is_default: true
      max_time_seconds: 2d
      host_profile: {}
  qos: []
  reservations:
    - name: firmware
      nodes: n[1-4]
      start: "2030-01-15T08:00:00Z"
      end: "2030-01-15T12:00:00Z"
      maintenance: true
backups:
  uri: s3://backups/prod
  region: eu-central-1
  ca: |
    -----BEGIN CERTIFICATE-----
    AAAA
    -----END CERTIFICATE-----
  credentials: backups/credentials
  every: 6h
