-- Three years of sales in date order, and seven dimensions. Some sales have no customer or no promotion.
CREATE MACRO customer_count() AS ${rows} // 10;
CREATE MACRO product_count() AS ${rows} // 100;

COPY (
  SELECT i::INTEGER AS date_id, DATE '2022-01-01' + i::INTEGER AS full_date, year(full_date) AS year_number,
    quarter(full_date) AS quarter_number, month(full_date) AS month_number, isodow(full_date) > 5 AS is_weekend
  FROM range(1096) t(i)
) TO 'dates.parquet';

COPY (
  SELECT 1000 + i * 7 AS customer_id, one_of(i, 101, ['Ann', 'José', 'Zoë', 'Олена', 'Ravi', 'Yuki', 'Tom']) || ' ' || hex(pick(i, 102, 16777216)) AS customer_name,
    country(i, 103) AS country, city(i, 104) AS city, mostly_first(i, 105, ['consumer', 'small business', 'corporate', 'public']) AS segment,
    nullable(i, 106, 12, 1945 + pick(i, 107, 60))::INTEGER AS birth_year, DATE '2016-01-01' + pick(i, 108, 2190)::INTEGER AS signup_date
  FROM range(customer_count()) t(i)
) TO 'customers.parquet';

COPY (
  SELECT i::INTEGER AS product_id, phrase(i, 110) AS product_name,
    one_of(i, 111, ['Books', 'Clothing', 'Electronics', 'Food', 'Garden', 'Health', 'Home', 'Music', 'Sports', 'Toys']) AS category,
    'Brand ' || skewed(i, 112, 400) AS brand, money(i, 113, 20000) AS list_price
  FROM range(product_count()) t(i)
) TO 'products.parquet';

COPY (
  SELECT i::INTEGER AS store_id, 'Store ' || i AS store_name, one_of(i, 120, ['North', 'South', 'East', 'West', 'Central']) AS region,
    country(i, 121) AS country, (200 + pick(i, 122, 5000))::INTEGER AS floor_area
  FROM range(400) t(i)
) TO 'stores.parquet';

COPY (
  SELECT i::INTEGER AS promotion_id, one_of(i, 130, ['mail', 'television', 'coupon', 'social']) AS medium,
    DATE '2022-01-01' + pick(i, 131, 1060)::INTEGER AS start_date, start_date + (3 + pick(i, 132, 28))::INTEGER AS end_date, money(i, 133, 5000000) AS budget
  FROM range(600) t(i)
) TO 'promotions.parquet';

COPY (
  SELECT printf('SUP-%05d', i) AS supplier_code, 'Supplier ' || i AS supplier_name, country(i, 140) AS country,
    nullable(i, 141, 5, 1 + pick(i, 142, 5))::INTEGER AS rating
  FROM range(2000) t(i)
) TO 'suppliers.parquet';

COPY (
  FROM (VALUES (0, 'shop', false), (1, 'web', true), (2, 'app', true), (3, 'phone', false), (4, 'marketplace', true)) t(channel_id, channel_name, is_online)
) TO 'channels.parquet';

COPY (
  SELECT i AS sale_id, i // 4 AS basket_id, (basket_id * 4 * 1096 // ${rows})::INTEGER AS date_id,
    nullable(basket_id, 150, 4, 1000 + skewed(basket_id, 151, customer_count()) * 7) AS customer_id,
    skewed(i, 152, product_count())::INTEGER AS product_id, pick(basket_id, 153, 400)::INTEGER AS store_id,
    nullable(i, 154, 60, pick(i, 155, 600))::INTEGER AS promotion_id,
    printf('SUP-%05d', pick(product_id * 3 + pick(i, 156, 3), 157, 2000)) AS supplier_code, skewed(basket_id, 158, 5)::INTEGER AS channel_id,
    (1 + skewed(i, 159, 12))::INTEGER AS quantity, (quantity * money(product_id, 113, 20000))::DECIMAL(12, 2) AS amount,
    (amount * (40 + pick(i, 160, 55))::DECIMAL(2, 0) * 0.01)::DECIMAL(12, 2) AS cost_amount,
    CASE WHEN promotion_id IS NOT NULL THEN (amount * 0.15)::DECIMAL(12, 2) END AS discount, pick(i, 161, 100) < 6 AS is_returned
  FROM range(${rows}) t(i)
) TO 'sales.parquet';
