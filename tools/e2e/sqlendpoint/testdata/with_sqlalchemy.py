"""Prints what SQLAlchemy learns by reflection, and the results of queries that it builds."""

import sqlalchemy as sa

for driver in ("psycopg", "psycopg2"):
    engine = sa.create_engine(f"postgresql+{driver}://")
    inspector = sa.inspect(engine)
    print(inspector.default_schema_name, inspector.get_schema_names())
    print(inspector.get_view_names(), inspector.has_table("orders"), inspector.has_table("customers"))
    for schema in (None, "shop"):
        for name in inspector.get_table_names(schema):
            print(name, inspector.get_columns(name, schema))
            print(inspector.get_pk_constraint(name, schema), inspector.get_foreign_keys(name, schema))
            print(inspector.get_indexes(name, schema), inspector.get_table_comment(name, schema))
    metadata = sa.MetaData()
    orders = sa.Table("orders", metadata, autoload_with=engine)
    customers = sa.Table("customers", metadata, schema="shop", autoload_with=engine)
    totals = (
        sa.select(customers.c["Full Name"], sa.func.sum(orders.c.amount))
        .join_from(orders, customers, orders.c.customer == customers.c.id)
        .where(orders.c.item != "none", orders.c.id.in_([1, 2, 3]))
        .group_by(customers.c["Full Name"])
        .order_by(customers.c["Full Name"])
        .limit(5)
    )
    with engine.connect() as connection, connection.begin_nested():
        print(connection.execute(totals).all())
        print(connection.execute(sa.select(orders).order_by(orders.c.id)).all())
    engine.dispose()
