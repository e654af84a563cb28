import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.ResultSetMetaData;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.HexFormat;
import java.util.Map;

/** Uses Connector/J like an application, and prints each answer with its metadata. See README.md. */
public final class Follow {
    private static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);

    private static final String[] TABLES = {
        "SELECT * FROM orders ORDER BY id",
        "SELECT o.id AS number, c.name FROM orders o JOIN customers c ON o.customer = c.id",
        "SELECT COUNT(*), SUM(price), AVG(weight), MAX(at) FROM orders",
        "SHOW CREATE TABLE customers", "SHOW FULL COLUMNS FROM customers",
        "SELECT * FROM nosuch",
    };
    private static final String[] CONSTANTS = {
        "SELECT 1", "SELECT DATABASE(), VERSION(), 12345, 'text', NULL", "SHOW VARIABLES LIKE 'binlog_format'",
        "SELECT @@session.transaction_read_only, @@lower_case_table_names",
    };
    private static final String[] OPTIONS = {
        "", "useServerPrepStmts=true", "useCursorFetch=true&defaultFetchSize=2", "useInformationSchema=true",
        "useOldAliasMetadataBehavior=true&tinyInt1isBit=false",
    };

    private Follow() {
    }

    /** Something that asks the server. */
    private interface Question {
        ResultSet ask() throws SQLException;
    }

    public static void main(String[] args) throws Exception {
        Map<String, String> settings = System.getenv();
        for (String options : OPTIONS) {
            OUT.println("options " + options);
            String url = "jdbc:mysql://127.0.0.1:" + settings.get("CDC_PORT") + "/shop?" + options;
            String user = settings.get("CDC_USER");
            try (Connection c = DriverManager.getConnection(url, user, settings.get("CDC_PASSWORD"))) {
                use(c, options);
            }
        }
        OUT.println("the end");
        while (System.in.read() >= 0) {
            // Only the end of the input counts.
        }
    }

    static void use(Connection c, String options) throws SQLException {
        DatabaseMetaData data = c.getMetaData();
        OUT.println(data.getDatabaseProductVersion() + " " + c.getCatalog() + " " + c.getTransactionIsolation()
                + " " + c.isValid(5) + " " + data.getSQLKeywords());
        print("catalogs", data::getCatalogs);
        print("tables", () -> data.getTables("shop", null, "%", new String[] {"TABLE", "VIEW"}));
        print("all tables", () -> data.getTables(null, null, "orders", null));
        print("columns", () -> data.getColumns("shop", null, "%", "%"));
        print("primary keys", () -> data.getPrimaryKeys("shop", null, "orders"));
        print("indexes", () -> data.getIndexInfo("shop", null, "orders", false, true));
        print("imported keys", () -> data.getImportedKeys("shop", null, "orders"));
        print("row id", () -> data.getBestRowIdentifier("shop", null, "orders", DatabaseMetaData.bestRowSession, true));
        c.setReadOnly(true);
        c.setAutoCommit(false);
        for (String text : TABLES) {
            print(c, text);
        }
        // For a cursor, MySQL stores the result in a temporary table, which changes the types of constants.
        if (!options.contains("useCursorFetch")) {
            for (String text : CONSTANTS) {
                print(c, text);
            }
        }
        c.commit();
        for (Object[] query : new Object[][] {
            {"SELECT * FROM orders WHERE id >= ? AND customer < ? ORDER BY id", 1, 9L},
            {"SELECT id, name FROM customers WHERE name <> ? ORDER BY id", "Zoë"},
            {"SELECT table_name FROM information_schema.tables WHERE table_schema = ? ORDER BY 1", "shop"},
        }) {
            try (PreparedStatement s = c.prepareStatement((String) query[0])) {
                for (int i = 1; i < query.length; i++) {
                    s.setObject(i, query[i]);
                }
                print((String) query[0], s::executeQuery);
                print("again", s::executeQuery);
            } catch (SQLException e) {
                OUT.println(query[0] + ": " + e.getErrorCode() + " " + e.getSQLState());
            }
        }
        try (Statement s = c.createStatement(ResultSet.TYPE_FORWARD_ONLY, ResultSet.CONCUR_READ_ONLY)) {
            s.setFetchSize(Integer.MIN_VALUE);
            print("row by row", () -> s.executeQuery("SELECT id, note FROM orders ORDER BY id"));
        }
        c.rollback();
        c.setAutoCommit(true);
        c.setCatalog("information_schema");
        print(c, "SELECT DATABASE(), COUNT(*) FROM schemata WHERE schema_name = 'shop'");
    }

    static void print(Connection c, String text) throws SQLException {
        try (Statement s = c.createStatement()) {
            print(text, () -> s.executeQuery(text));
        }
    }

    /** Prints the columns with their types, and the rows. */
    static void print(String name, Question question) {
        OUT.println("- " + name);
        try (ResultSet rows = question.ask()) {
            ResultSetMetaData columns = rows.getMetaData();
            int n = columns.getColumnCount();
            for (int i = 1; i <= n; i++) {
                OUT.println(String.join(" ", columns.getColumnLabel(i), columns.getColumnName(i),
                        columns.getCatalogName(i) + "." + columns.getTableName(i), columns.getColumnTypeName(i), columns.getColumnClassName(i),
                        "precision=" + columns.getPrecision(i), "scale=" + columns.getScale(i),
                        "size=" + columns.getColumnDisplaySize(i), "nullable=" + columns.isNullable(i),
                        "signed=" + columns.isSigned(i), "auto=" + columns.isAutoIncrement(i)));
            }
            while (rows.next()) {
                StringBuilder line = new StringBuilder("=");
                for (int i = 1; i <= n; i++) {
                    Object value = rows.getObject(i);
                    line.append(' ').append(value instanceof byte[] bytes ? HexFormat.of().formatHex(bytes) : value);
                }
                OUT.println(line.toString().replace("\n", " "));
            }
        } catch (SQLException e) {
            OUT.println("error " + e.getErrorCode() + " " + e.getSQLState());
        }
    }
}
