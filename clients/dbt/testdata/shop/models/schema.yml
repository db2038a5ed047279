sources:
  - name: raw
    tables:
      - name: changes
models:
  - name: changes
    config: {event_time: day}
  - name: latest
    columns:
      - name: id
        data_tests: [unique]
  - name: totals
    config:
      contract: {enforced: true}
    columns:
      - {name: total, data_type: bigint}
      - {name: first_ids, data_type: text}
      - {name: days, data_type: bigint}
unit_tests:
  - name: totals_of_three
    model: totals
    given:
      - input: ref('latest')
        rows: [{id: 3, amount: 1}, {id: 1, amount: 2}, {id: 2, amount: 4}]
    expect:
      rows: [{total: 7, first_ids: 1-2, days: 28}]
