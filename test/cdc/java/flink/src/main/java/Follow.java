import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Comparator;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Stream;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.cdc.connectors.mysql.source.MySqlSource;
import org.apache.flink.cdc.connectors.mysql.table.StartupOptions;
import org.apache.flink.cdc.debezium.JsonDebeziumDeserializationSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Runs Flink CDC's MySQL source in a local Flink. See README.md. */
public final class Follow {
    private Follow() {
    }

    public static void main(String[] args) throws Exception {
        new Thread(Follow::run).start();
        while (System.in.read() >= 0) {
            // Only the end of the input counts.
        }
        Runtime.getRuntime().halt(0);
    }

    /** Keeps checkpoints in a folder, and continues from the newest one. */
    static Configuration checkpoints(Path folder) {
        Configuration settings = new Configuration();
        settings.setString("execution.checkpointing.dir", folder.toUri().toString());
        try (Stream<Path> files = Files.walk(folder)) {
            files.filter(file -> file.endsWith("_metadata"))
                    .max(Comparator.comparing(file -> file.toFile().lastModified()))
                    .ifPresent(newest -> settings.setString(
                            "execution.state-recovery.path", newest.getParent().toUri().toString()));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        return settings;
    }

    static void run() {
        Map<String, String> settings = System.getenv();
        int id = Integer.parseInt(settings.get("CDC_SERVER_ID"));
        Properties debezium = new Properties();
        // The time until it connects again. With less, a busy machine makes it drop a healthy connection.
        debezium.setProperty("connect.keep.alive.interval.ms", "10000");
        MySqlSource<String> source = MySqlSource.<String>builder()
                .hostname("127.0.0.1")
                .port(Integer.parseInt(settings.get("CDC_PORT")))
                .username(settings.get("CDC_USER"))
                .password(settings.get("CDC_PASSWORD"))
                .serverId(String.valueOf(id))
                .serverTimeZone("UTC")
                .databaseList("shop")
                .tableList("shop.*")
                .connectTimeout(Duration.ofMinutes(1))
                .startupOptions(StartupOptions.initial())
                .includeSchemaChanges(true)
                .debeziumProperties(debezium)
                .deserializer(new JsonDebeziumDeserializationSchema())
                .build();
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(
                1, checkpoints(Path.of(settings.get("CDC_FOLDER"))));
        flink.enableCheckpointing(200);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "shop").print();
        try {
            flink.execute();
        } catch (Exception e) {
            throw new IllegalStateException(e);
        }
    }
}
