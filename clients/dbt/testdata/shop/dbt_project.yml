name: shop
config-version: 2
profile: shop
flags:
  send_anonymous_usage_stats: false
seeds:
  shop:
    regions:
      +column_types: {zip: text, tax: "decimal(4,3)"}
data_tests:
  +store_failures: true
