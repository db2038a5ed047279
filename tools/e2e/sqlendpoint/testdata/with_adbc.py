"""Prints the Arrow tables that the ADBC driver builds from binary COPY."""

import adbc_driver_postgresql.dbapi

with adbc_driver_postgresql.dbapi.connect("postgresql://") as connection:
    for schema, name in [("public", "orders"), ("shop", "customers")]:
        print(connection.adbc_get_table_schema(name, db_schema_filter=schema))
        objects = connection.adbc_get_objects(catalog_filter=connection.adbc_current_catalog, db_schema_filter=schema)
        print(objects.read_all().to_pylist())
        with connection.cursor() as cursor:
            cursor.execute(f"SELECT * FROM {schema}.{name} ORDER BY id")
            table = cursor.fetch_arrow_table()
            print(table.schema, table.to_pylist())
    with connection.cursor() as cursor:
        cursor.execute("SELECT n, n * 0.5::float8 AS half FROM generate_series(1::bigint, 100000) AS n")
        table = cursor.fetch_arrow_table()
        print(table.num_rows, table.slice(99998).to_pylist())
