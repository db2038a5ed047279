// Prints what a BI tool would learn through PostgreSQL's JDBC driver.
import java.math.BigDecimal;
import java.sql.*;
import java.time.LocalDate;
import java.util.*;

public class Jdbc {
  static void print(String title, ResultSet rows, String... columns) throws SQLException {
    System.out.println("== " + title);
    while (rows.next()) {
      List<String> values = new ArrayList<>();
      for (String column : columns) values.add(rows.getString(column));
      for (int i = 1; columns.length == 0 && i <= rows.getMetaData().getColumnCount(); i++) {
        Object value = rows.getObject(i);
        if (value instanceof byte[] bytes) value = Arrays.toString(bytes);
        if (value instanceof Array array) value = Arrays.toString((Object[]) array.getArray());
        values.add(String.valueOf(value));
      }
      System.out.println(values);
    }
  }

  static void browse(DatabaseMetaData meta) throws SQLException {
    print("schemas", meta.getSchemas(null, "%p%"), "TABLE_SCHEM");
    print("tables", meta.getTables(null, null, "%", new String[] {"TABLE", "VIEW"}));
    for (String schema : List.of("public", "shop")) print("columns", meta.getColumns(null, schema, "%", "%"));
    print("primary keys", meta.getPrimaryKeys(null, "public", "orders"));
    print("foreign keys", meta.getImportedKeys(null, "public", "orders"));
    print("indexes", meta.getIndexInfo(null, "public", "orders", false, true));
    print("functions", meta.getFunctions(null, "public", "%"));
    System.out.println(meta.getDatabaseMajorVersion() + " " + meta.getMaxTableNameLength());
  }

  static void query(Connection c) throws SQLException {
    for (String table : List.of("orders", "shop.customers")) {
      ResultSet rows = c.createStatement().executeQuery("SELECT * FROM " + table + " ORDER BY id");
      ResultSetMetaData meta = rows.getMetaData();
      for (int i = 1; i <= meta.getColumnCount(); i++) {
        System.out.println(meta.getColumnLabel(i) + " " + meta.getColumnTypeName(i) + " " + meta.getPrecision(i) + " " + meta.getScale(i));
      }
      print(table, rows);
    }
    PreparedStatement p = c.prepareStatement("SELECT * FROM orders WHERE id >= ? AND (amount > ? OR item = ? OR day = ?) ORDER BY id LIMIT ?");
    for (int i = 0; i < 8; i++) { // The driver changes to a named statement and to the binary format after five.
      p.setLong(1, i % 3);
      p.setBigDecimal(2, new BigDecimal("12.49"));
      p.setString(3, "it's \"café\"");
      p.setObject(4, LocalDate.of(1969, 12, 31));
      p.setInt(5, 3);
      print("prepared " + i, p.executeQuery());
    }
    c.setAutoCommit(false);
    c.setReadOnly(true);
    Statement paged = c.createStatement();
    paged.setFetchSize(3);
    print("paged", paged.executeQuery("SELECT n FROM generate_series(1, 7) AS n"));
    c.commit();
    System.out.println(c.getSchema() + " " + c.getCatalog() + " " + c.getTransactionIsolation() + " " + c.isValid(60));
  }

  public static void main(String[] args) throws SQLException {
    Map<String, String> env = System.getenv();
    String url = "jdbc:postgresql://" + env.get("PGHOST") + ":" + env.get("PGPORT") + "/" + env.get("PGDATABASE")
        + "?sslmode=verify-full&sslrootcert=" + env.get("PGSSLROOTCERT");
    try (Connection c = DriverManager.getConnection(url, env.get("PGUSER"), env.get("PGPASSWORD"))) {
      browse(c.getMetaData());
      query(c);
    }
  }
}
