-- column_list returns the text of a select list with n columns: c0, c1 and so on. Of each five, one is a text and one is a float.
CREATE MACRO column_list(n) AS array_to_string([
  printf(CASE k % 5 WHEN 0 THEN '''value '' || pick(i, %d, 50)' WHEN 1 THEN 'pick(i, %d, 1000) / 8' ELSE 'pick(i, %d, 1000)' END, k) || ' AS c' || k
  FOR k IN range(n)], ', ');

-- A table with 500 columns.
SET VARIABLE wide = 'SELECT ' || column_list(500) || ' FROM range(${rows} // 10) t(i)';
COPY (FROM query(getvariable('wide'))) TO 'wide.parquet';

-- A table with one struct of 100 members.
SET VARIABLE members = 'SELECT ' || column_list(100) || ' FROM range(${rows} // 4) t(i)';
COPY (SELECT traits FROM query(getvariable('members')) traits) TO 'profiles.parquet';
