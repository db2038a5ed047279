apiVersion: v3.1.0
kind: DataContract
id: revenue-orders
version: 1.0.0
status: active
schema:
  - name: orders
    properties:
      - name: id
        logicalType: integer
        required: true
      - name: shop
        logicalType: integer
        required: true
      - name: amount
        logicalType: number
        physicalType: decimal(10,2)
        required: true
      - name: status
        logicalType: string
        required: true
      - name: added
        description: The columns that the table gains while the stream runs
        logicalType: object
      - name: op
        logicalType: string
        required: true
