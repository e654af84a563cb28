import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.api.TableResult;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;

/** Runs the statements of a file in a local Flink, as {@code sql-client.sh -f FILE} does. See README.md. */
public final class SqlClient {
    private SqlClient() {
    }

    public static void main(String[] args) throws Exception {
        Configuration settings = new Configuration();
        StreamTableEnvironment tables = null;
        for (String text : Files.readString(Path.of(args[args.length - 1])).split(";\\s*(\\n|$)")) {
            String[] set = text.strip().split("'");
            if (text.strip().startsWith("SET ")) { // SET 'name' = 'value'
                settings.setString(set[1], set[3]);
                continue;
            }
            if (tables == null) {
                tables = StreamTableEnvironment.create(
                        StreamExecutionEnvironment.createLocalEnvironment(1, settings));
            }
            TableResult result = tables.executeSql(text);
            if (text.strip().startsWith("INSERT")) {
                result.await();
            }
        }
    }
}
