import io.debezium.config.CommonConnectorConfig.BinaryHandlingMode;
import io.debezium.connector.sqlserver.SqlServerValueConverters;
import io.debezium.jdbc.JdbcValueConverters.DecimalMode;
import io.debezium.jdbc.TemporalPrecisionMode;
import io.debezium.relational.Column;
import java.math.BigDecimal;
import java.sql.Date;
import java.sql.Timestamp;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.Map;
import java.util.TimeZone;
import microsoft.sql.DateTimeOffset;
import microsoft.sql.Types;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.json.JsonConverter;

/**
 * Prints what Debezium's connector for SQL Server makes of values that Microsoft's driver gives it, for
 * tests/project/vectors.rs: a line for each, with the value in the form that outboxd's source gives it.
 */
public class SqlServerTypes {
    static final DateTimeFormatter TEXT = DateTimeFormatter.ofPattern("yyyy-MM-dd HH:mm:ss.SSSSSSS");
    static final LocalDateTime SOME_DAY = LocalDateTime.of(2026, 12, 18, 14, 5, 6, 123_456_700);
    static final LocalDateTime LAST_DAY = LocalDateTime.of(9999, 12, 31, 23, 59, 59, 999_999_900);

    final TemporalPrecisionMode mode;

    SqlServerTypes(TemporalPrecisionMode mode) {
        this.mode = mode;
    }

    public static void main(String[] arguments) {
        TimeZone.setDefault(TimeZone.getTimeZone("UTC"));
        for (TemporalPrecisionMode mode : TemporalPrecisionMode.values()) {
            new SqlServerTypes(mode).tellTimes();
        }
        new SqlServerTypes(TemporalPrecisionMode.ADAPTIVE).tellOthers();
    }

    void tellTimes() {
        for (int digits : new int[] {0, 3, 6, 7}) {
            int unit = (int) Math.pow(10, 9 - digits);
            LocalDateTime at = SOME_DAY.withNano(SOME_DAY.getNano() / unit * unit);
            tell("datetime2", digits, digits, java.sql.Types.TIMESTAMP, TEXT.format(at), Timestamp.valueOf(at));
            // The connector asks for a timestamp here, which keeps what is behind the seconds.
            Timestamp time = Timestamp.valueOf(at.withYear(1970).withDayOfYear(1));
            tell("time", digits, digits, java.sql.Types.TIME, TEXT.format(at).substring(11), time);
        }
        tell("datetime2", 7, 7, java.sql.Types.TIMESTAMP, TEXT.format(LAST_DAY), Timestamp.valueOf(LAST_DAY));
        LocalDateTime second = SOME_DAY.withNano(0);
        tell("datetime", 23, 3, java.sql.Types.TIMESTAMP, TEXT.format(second), Timestamp.valueOf(second));
        tell("smalldatetime", 16, 0, java.sql.Types.TIMESTAMP, TEXT.format(second), Timestamp.valueOf(second));
        Date day = Date.valueOf(SOME_DAY.toLocalDate());
        tell("date", 10, 0, java.sql.Types.DATE, day.toString(), day);
        for (int minutes : new int[] {0, 90, -90}) {
            String offset = ZoneOffset.ofTotalSeconds(minutes * 60).getId().replace("Z", "+00:00");
            String text = second.plusMinutes(minutes).toString().replace('T', ' ');
            DateTimeOffset moment = DateTimeOffset.valueOf(Timestamp.valueOf(second.withNano(120_000_000)), minutes);
            tell("datetimeoffset", 34, 7, Types.DATETIMEOFFSET, text + ".12" + offset, moment);
        }
    }

    void tellOthers() {
        tell("bit", 1, 0, java.sql.Types.BIT, "t", true);
        tell("tinyint", 3, 0, java.sql.Types.TINYINT, "200", (short) 200);
        tell("smallint", 5, 0, java.sql.Types.SMALLINT, "-200", (short) -200);
        tell("int", 10, 0, java.sql.Types.INTEGER, "7", 7);
        tell("bigint", 19, 0, java.sql.Types.BIGINT, "7", 7L);
        tell("decimal", 10, 2, java.sql.Types.DECIMAL, "-1250.50", new BigDecimal("-1250.50"));
        tell("money", 19, 4, Types.MONEY, "12.3400", new BigDecimal("12.3400"));
        tell("smallmoney", 10, 4, Types.SMALLMONEY, "12.3400", new BigDecimal("12.3400"));
        tell("real", 7, 0, java.sql.Types.REAL, "0.1", 0.1f);
        tell("float", 15, 0, java.sql.Types.DOUBLE, "0.1", 0.1);
        tell("varbinary", 10, 0, java.sql.Types.VARBINARY, "\\\\x00ab", new byte[] {0, (byte) 0xab});
        String id = "6F9619FF-8B86-D011-B42D-00C04FC964FF";
        tell("uniqueidentifier", 36, 0, java.sql.Types.CHAR, id, id);
        tell("nvarchar", 0, 0, java.sql.Types.LONGNVARCHAR, "h\u00e4", "h\u00e4");
    }

    void tell(String type, int precision, int scale, int jdbcType, String text, Object value) {
        SqlServerValueConverters converters =
                new SqlServerValueConverters(DecimalMode.PRECISE, mode, BinaryHandlingMode.BYTES);
        Column column = Column.editor().name("it").type(type).jdbcType(jdbcType).length(precision).scale(scale)
                .optional(true).create();
        Schema schema = converters.schemaBuilder(column).optional().build();
        Object converted = converters.converter(column, new Field("it", 0, schema)).convert(value);
        JsonConverter json = new JsonConverter();
        json.configure(Map.of("schemas.enable", "true"), false);
        String record = new String(json.fromConnectData("any", schema, converted));
        System.out.printf("{\"mode\":\"%s\",\"type\":\"%s\",\"precision\":%d,\"scale\":%d,\"text\":\"%s\",\"record\":%s}%n",
                mode.getValue(), type, precision, scale, text, record);
    }
}
