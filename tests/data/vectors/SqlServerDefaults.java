import com.fasterxml.jackson.databind.ObjectMapper;
import io.debezium.config.CommonConnectorConfig.BinaryHandlingMode;
import io.debezium.connector.sqlserver.SqlServerValueConverters;
import io.debezium.jdbc.JdbcValueConverters.DecimalMode;
import io.debezium.jdbc.TemporalPrecisionMode;
import io.debezium.relational.Column;
import io.debezium.relational.DefaultValueConverter;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.sql.Types;
import java.util.Arrays;
import java.util.HexFormat;

/**
 * Prints the schema default that Debezium's SQL Server connector derives from a default definition, for
 * src/source/sqlserver/defaults.rs. Each line has the type, the scale, the definition and the default in the
 * text format of outboxd's source. Dates and times are missing, because the connector has the server parse them.
 */
public class SqlServerDefaults {
    static DefaultValueConverter converter;

    public static void main(String[] arguments) throws Exception {
        var values = new SqlServerValueConverters(
                DecimalMode.PRECISE, TemporalPrecisionMode.ADAPTIVE, BinaryHandlingMode.BYTES);
        var constructor = Class.forName("io.debezium.connector.sqlserver.SqlServerDefaultValueConverter")
                .getDeclaredConstructors()[0];
        constructor.setAccessible(true);
        converter = (DefaultValueConverter) constructor.newInstance(null, values);
        print("nvarchar", Types.NVARCHAR, 0, "(N'none')", "('')", "(N'it''s')", "('a (b) c')", "('a) (b')",
                "(NULL)", "('null')", "(newid())", "(suser_sname())", "((7))", "(CONVERT([nvarchar](36),newid()))");
        print("varchar", Types.VARCHAR, 0, "('NEW')", "('a'+'b')");
        print("uniqueidentifier", Types.CHAR, 0, "(newid())", "('6F9619FF-8B86-D011-B42D-00C04FC964FF')");
        print("int", Types.INTEGER, 0, "((0))", "((-7))", "('7')", "(NULL)", "((1)+(2))", "(abs((5)))",
                "(NEXT VALUE FOR [dbo].[s])");
        print("bigint", Types.BIGINT, 0, "((3147483648.))", "(CONVERT([bigint],(0)))");
        print("tinyint", Types.TINYINT, 0, "((255))");
        print("bit", Types.BIT, 0, "((1))", "((0))", "(NULL)", "('true')", "(CONVERT([bit],(1)))");
        print("decimal", Types.DECIMAL, 2, "((0))", "((0.0))", "((-1.5))", "('1.25')", "((3147483648.))", "(NULL)");
        print("money", microsoft.sql.Types.MONEY, 4, "((12.34))");
        print("float", Types.DOUBLE, 0, "((1.2345000000000000e+003))", "((0.5))");
        print("real", Types.REAL, 0, "((0.1))");
        print("varbinary", Types.VARBINARY, 0, "(0x0102)", "(0x)", "(NULL)");
        print("xml", Types.LONGNVARCHAR, 0, "('<a/>')");
    }

    static void print(String type, int jdbcType, int scale, String... definitions) throws Exception {
        Column column = Column.editor().name("it").type(type).jdbcType(jdbcType)
                .length(type.equals("bit") ? 1 : 18).scale(scale).optional(true).create();
        for (String definition : definitions) {
            String text = converter.parseDefaultValue(column, definition).map(SqlServerDefaults::toText).orElse(null);
            System.out.println(new ObjectMapper().writeValueAsString(Arrays.asList(type, scale, definition, text)));
        }
    }

    static String toText(Object value) {
        if (value instanceof Boolean flag) {
            return flag ? "t" : "f";
        } else if (value instanceof ByteBuffer bytes) {
            return "\\x" + HexFormat.of().formatHex(bytes.array());
        }
        return value instanceof BigDecimal number ? number.toPlainString() : value.toString();
    }
}
