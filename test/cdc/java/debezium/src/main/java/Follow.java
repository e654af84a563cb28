import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.FileReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Properties;

/** Runs the Debezium connector that a properties file describes. See README.md. */
public final class Follow {
    private Follow() {
    }

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        try (FileReader file = new FileReader(args[0], StandardCharsets.UTF_8)) {
            settings.load(file);
        }
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        DebeziumEngine<ChangeEvent<String, String>> engine = DebeziumEngine.create(Json.class)
                .using(settings)
                .notifying(event -> out.printf("{\"topic\":\"%s\",\"key\":%s,\"value\":%s}%n",
                        event.destination(), event.key(), event.value()))
                .using((success, message, error) -> {
                    if (!success) {
                        System.err.println("the connector failed: " + message);
                        System.exit(1);
                    }
                })
                .build();
        new Thread(engine).start();
        while (System.in.read() >= 0) {
            // Only the end of the input counts.
        }
        engine.close();
        System.exit(0);
    }
}
