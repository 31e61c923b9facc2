// rqlite-jdbc as an application uses it. Run manually against a node without these tables (docs/internals/testing.md):
//     java -cp DRIVER tests/clients/Jdbc.java 4001
// It is written for commit ab20d06 of rqlite-jdbc.
import java.sql.*;
import java.util.*;

public class Jdbc {
    static void equal(Object got, Object want) {
        if (!Objects.equals(got, want))
            throw new AssertionError("got " + got + ", want " + want);
    }

    static void column(ResultSet rows, String name, String... want) throws SQLException {
        List<String> got = new ArrayList<>();
        while (rows.next())
            got.add(rows.getString(name));
        equal(got, List.of(want));
    }

    static void writeAndRead(Connection c) throws SQLException {
        Timestamp born = Timestamp.valueOf("2026-02-03 04:05:06");
        PreparedStatement insert = c.prepareStatement("INSERT INTO pets(name, kg, born, photo) VALUES(?,?,?,?)");
        for (String name : List.of("rex", "tom")) {
            insert.setString(1, name);
            insert.setDouble(2, 12.5);
            insert.setTimestamp(3, born);
            insert.setBytes(4, new byte[] {0, -1});
            equal(insert.executeUpdate(), 1);
        }
        ResultSet row = c.createStatement().executeQuery("SELECT * FROM pets WHERE id=1");
        equal(row.next(), true);
        equal(row.getString("name"), "rex");
        equal(row.getDouble("kg"), 12.5);
        equal(row.getTimestamp("born"), born);
        equal(Arrays.toString(row.getBytes("photo")), "[0, -1]");
    }

    static void transactions(Connection c) throws SQLException {
        Statement s = c.createStatement();
        s.addBatch("UPDATE pets SET kg=1 WHERE id=1");
        s.addBatch("DELETE FROM pets WHERE id=2");
        equal(Arrays.toString(s.executeBatch()), "[1, 1]");
        c.setAutoCommit(false);
        c.createStatement().executeUpdate("INSERT INTO pets(name) VALUES('ann')");
        c.commit();
        column(c.createStatement().executeQuery("SELECT name FROM pets ORDER BY id"), "name", "rex", "ann");
    }

    static void schema(DatabaseMetaData m) throws SQLException {
        column(m.getColumns(null, null, "pets", null), "COLUMN_NAME", "id", "name", "kg", "born", "photo");
        column(m.getPrimaryKeys(null, null, "pets"), "COLUMN_NAME", "id");
        column(m.getImportedKeys(null, null, "visits"), "PKTABLE_NAME", "pets");
    }

    public static void main(String[] args) throws Exception {
        try (Connection c = DriverManager.getConnection("jdbc:rqlite:http://localhost:" + args[0])) {
            Statement s = c.createStatement();
            s.executeUpdate("CREATE TABLE pets(id INTEGER PRIMARY KEY, name TEXT, kg REAL, born TIMESTAMP, photo BLOB)");
            s.executeUpdate("CREATE TABLE visits(id INTEGER PRIMARY KEY, pet INTEGER REFERENCES pets(id))");
            writeAndRead(c);
            transactions(c);
            schema(c.getMetaData());
            s.executeUpdate("DROP TABLE visits");
            s.executeUpdate("DROP TABLE pets");
        }
        System.out.println("ok");
    }
}
