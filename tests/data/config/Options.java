import io.debezium.config.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.config.ConfigDef;

/**
 * Prints every option that Debezium's PostgreSQL and MySQL connectors, its event router, Kafka Connect
 * and the Java producer know, for src/config/tests/upstream.rs. A line has, with tabs between them: where the
 * option belongs, its key, its default, and further values that are taken: the lowest and the
 * highest number, or all words.
 */
public class Options {
    /** Where Debezium declares what it reads besides what its connector tells Connect. */
    static final String[] DEBEZIUM = {
        "io.debezium.config.CommonConnectorConfig",
        "io.debezium.relational.RelationalDatabaseConnectorConfig",
        "io.debezium.connector.postgresql.PostgresConnectorConfig",
        "io.debezium.schema.AbstractTopicNamingStrategy",
        "io.debezium.pipeline.signal.channels.FileSignalChannel",
        "io.debezium.pipeline.signal.channels.KafkaSignalChannel",
        "io.debezium.pipeline.notification.channels.SinkNotificationChannel",
        "io.debezium.heartbeat.Heartbeat",
        "io.debezium.heartbeat.DatabaseHeartbeatImpl",
    };
    static final String[] MYSQL = {
        "io.debezium.relational.HistorizedRelationalDatabaseConnectorConfig",
        "io.debezium.connector.binlog.BinlogConnectorConfig",
        "io.debezium.connector.mysql.MySqlConnectorConfig",
    };
    static final String CONNECT = "org.apache.kafka.connect.runtime.";

    final Map<String, String> lines = new TreeMap<>();

    public static void main(String[] arguments) throws Exception {
        Options options = new Options();
        options.addFields("connector", DEBEZIUM);
        options.addFields("mysql", MYSQL);
        options.add("mysql", new io.debezium.connector.mysql.MySqlConnector().config());
        options.add("connector", new io.debezium.connector.postgresql.PostgresConnector().config());
        options.add("connector", definition(CONNECT + "SourceConnectorConfig", "configDef"));
        options.add("router", new io.debezium.transforms.outbox.EventRouter<>().config());
        options.add("converter", org.apache.kafka.connect.json.JsonConverterConfig.configDef());
        options.add("converter", org.apache.kafka.connect.storage.StringConverterConfig.configDef());
        options.add("producer", org.apache.kafka.clients.producer.ProducerConfig.configDef());
        java.lang.reflect.Field alone =
            Class.forName(CONNECT + "standalone.StandaloneConfig").getDeclaredField("CONFIG");
        alone.setAccessible(true);
        options.add("worker", (ConfigDef) alone.get(null));
        options.add("worker", definition(CONNECT + "distributed.DistributedConfig", "config"));
        // What both connectors say alike is printed once.
        options.lines.values().removeIf(line -> line.startsWith("mysql\t")
            && options.lines.containsValue(line.replaceFirst("mysql", "connector")));
        options.lines.values().forEach(System.out::println);
    }

    /** What a class says by a static method: the one with the fewest arguments, which does without. */
    static ConfigDef definition(String name, String method) throws Exception {
        Method found = Arrays.stream(Class.forName(name).getDeclaredMethods())
            .filter(it -> it.getName().equals(method) && it.getReturnType() == ConfigDef.class)
            .min(Comparator.comparingInt(Method::getParameterCount))
            .orElseThrow();
        found.setAccessible(true);
        return (ConfigDef) found.invoke(null, new Object[found.getParameterCount()]);
    }

    void add(String where, ConfigDef definition) {
        for (ConfigDef.ConfigKey key : definition.configKeys().values()) {
            String text = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            put(where, key.name, text, taken(key));
        }
    }

    void addFields(String where, String[] classes) throws Exception {
        for (String name : classes) {
            for (java.lang.reflect.Field field : Class.forName(name).getDeclaredFields()) {
                if (Modifier.isStatic(field.getModifiers()) && field.getType() == Field.class) {
                    field.setAccessible(true);
                    add(where, (Field) field.get(null));
                }
            }
        }
    }

    void add(String where, Field field) {
        List<String> taken = new ArrayList<>();
        field.allowedValues().forEach(value -> taken.add(String.valueOf(value).toLowerCase()));
        taken.sort(null);
        String text = field.defaultValueAsString();
        put(where, field.name(), text, taken);
        for (String old : field.deprecatedAliases()) {
            put(where, old, text, taken);
        }
    }

    void put(String where, String key, String text, List<String> taken) {
        List<String> cells = new ArrayList<>(List.of(where, key, Objects.toString(text, "")));
        cells.addAll(taken);
        String line = String.join("\t", cells).replace("\n", " ");
        // The same option can be told twice, once with its words and once without.
        lines.merge(where + " " + key, line, (one, other) -> one.length() >= other.length() ? one : other);
    }

    /** The lowest and the highest number that its own check lets pass, or all words. */
    static List<String> taken(ConfigDef.ConfigKey key) {
        Set<Object> candidates = new LinkedHashSet<>();
        String rule = String.valueOf(key.validator);
        Matcher numbers = Pattern.compile("-?\\d+").matcher(rule);
        switch (key.type) {
            case BOOLEAN -> { return List.of("false", "true"); }
            case SHORT -> {
                candidates.addAll(List.of(Short.MIN_VALUE, (short) -1, (short) 0, (short) 1, Short.MAX_VALUE));
                while (numbers.find()) candidates.add(Short.valueOf(numbers.group()));
            }
            case INT -> {
                candidates.addAll(List.of(Integer.MIN_VALUE, -1, 0, 1, Integer.MAX_VALUE));
                while (numbers.find()) candidates.add(Integer.valueOf(numbers.group()));
            }
            case LONG -> {
                candidates.addAll(List.of(Long.MIN_VALUE, -1L, 0L, 1L, Long.MAX_VALUE));
                while (numbers.find()) candidates.add(Long.valueOf(numbers.group()));
            }
            case STRING -> {
                Matcher words = Pattern.compile("\\[([^\\]]*)\\]").matcher(rule);
                if (words.find()) candidates.addAll(List.of(words.group(1).split(",\\s*")));
            }
            default -> { }
        }
        candidates.removeIf(value -> !isTaken(key, value));
        if (key.type == ConfigDef.Type.STRING) {
            return candidates.stream().map(String::valueOf).sorted().toList();
        }
        List<Long> sorted = candidates.stream().map(value -> ((Number) value).longValue()).sorted().toList();
        return sorted.isEmpty() ? List.of() : List.of("" + sorted.get(0), "" + sorted.get(sorted.size() - 1));
    }

    static boolean isTaken(ConfigDef.ConfigKey key, Object value) {
        try {
            if (key.validator != null) key.validator.ensureValid(key.name, value);
            return true;
        } catch (RuntimeException refused) {
            return false;
        }
    }
}
