apiVersion: v3.1.0
kind: DataContract
id: auction-bids
version: 1.0.0
status: active
schema:
  - name: bids
    properties:
      - name: lot
        logicalType: integer
        required: true
      - name: price
        logicalType: integer
        required: true
      - name: at
        logicalType: timestamp
        required: true
