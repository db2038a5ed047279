shop:
  target: test
  outputs:
    test: {type: runink, schema: shop, herd: "{{ env_var('RUNINK_TEST_HERD') }}", directory: warehouse, threads: 2}
