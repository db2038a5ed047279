GaugeService/Read: [control]
