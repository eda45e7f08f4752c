//! The options of Debezium's MySQL connector that its other connectors lack.

use super::Status;
use super::Status::{Better, Honoured, Instead, NoEffect, OnlyDefault, Overruled, Renamed};
use super::row::{OptionRow, SourceOverride};
use super::table::{
    ALL, BINLOG, EVENTS_NEVER_SKIPPED, JAVA_ONLY, MYSQL, USE_DEAD_LETTER, connector, outboxd_option,
};

const ALL_TRANSACTIONS: &str = "outboxd reads the transactions of every origin server";
const OWN_HEARTBEATS: &str = "outboxd requests heartbeats, and reconnects if they stop";
const JDBC_ONLY: &str = "outboxd does not use the JDBC driver";
const ALWAYS_UTF8: Status = NoEffect("connections always use utf8mb4, as in Debezium");
const USE_SSL_MODE: Status = Instead(
    "has no effect unless it asks for more protection than database.ssl.mode",
    "use database.ssl.mode instead",
);
const PUBLIC_KEY: Status =
    Overruled("without TLS, the server's public key is always requested to encrypt the password");
const TIME_ZONE: Status = Overruled(
    "a TIMESTAMP is always sent as the instant that it stores, whereas Debezium's snapshot shifts it if this is not the server's zone",
);

const ONE_DATABASE: &[SourceOverride] = &[SourceOverride::status(
    ALL,
    NoEffect("only the database specified by database.dbname is read"),
)];

#[rustfmt::skip] // Keep one row per line, so that the list reads as a table.
pub(super) const ROWS: &[OptionRow] = &[
    // The connection.
    connector("database.ssl.mode", "preferred", MYSQL, Honoured, "Determines whether connections to MySQL use TLS: disabled, preferred, required, verify_ca (which verifies the certificate's chain) or verify_identity (which also verifies the host name). If it is not set, a trust store implies verify_ca, and a key store required."),
    connector("database.ssl.truststore", "", MYSQL, Honoured, "JKS, PKCS#12 or PEM file with the CAs to trust instead of the system's."),
    connector("database.ssl.truststore.password", "", MYSQL, Honoured, "Password of the trust store."),
    connector("database.ssl.keystore", "", MYSQL, Honoured, "JKS, PKCS#12 or PEM file with the client's certificate and key. A key in a PEM file must not be encrypted."),
    connector("database.ssl.keystore.password", "", MYSQL, Honoured, "Password of the key store."),
    connector("connect.timeout.ms", "30000", MYSQL, Honoured, "Timeout for connecting and authenticating to MySQL."),
    connector("connect.keep.alive", "true", MYSQL, Better(OWN_HEARTBEATS), "Whether a thread keeps the binlog connection alive."),
    connector("connect.keep.alive.interval.ms", "60000", MYSQL, Better(OWN_HEARTBEATS), "Interval between that thread's checks."),
    connector("connect.keep.alive.max.reconnect.attempts", "0", MYSQL, Better("outboxd reconnects indefinitely and reports the outage"), "Number of failed reconnections after which that thread stops the connector. 0 means no limit."),
    connector("binlog.net.read.timeout", "0", MYSQL, Better(OWN_HEARTBEATS), "Session value of net_read_timeout on the binlog connection."),
    connector("binlog.net.write.timeout", "0", MYSQL, Better(OWN_HEARTBEATS), "Session value of net_write_timeout on the binlog connection."),
    connector("use.nongraceful.disconnect", "false", MYSQL, NoEffect("this option works around a fault of the Java client"), "Whether the binlog connection is closed without lingering."),
    connector("database.protocol", "jdbc:mysql", MYSQL, Overruled(JDBC_ONLY), "Scheme of the JDBC URL."),
    connector("database.jdbc.driver", "com.mysql.cj.jdbc.Driver", MYSQL, Overruled(JAVA_ONLY), "Java class of the JDBC driver."),

    // Properties that Debezium passes on to the JDBC driver.
    connector("database.connectionTimeZone", "SERVER", MYSQL, TIME_ZONE, "Time zone that Debezium's driver assumes for the server."),
    connector("driver.connectionTimeZone", "SERVER", MYSQL, TIME_ZONE, "Alias for database.connectionTimeZone."),
    connector("database.serverTimezone", "SERVER", MYSQL, TIME_ZONE, "Former name for database.connectionTimeZone."),
    connector("database.allowPublicKeyRetrieval", "true", MYSQL, PUBLIC_KEY, "Whether the client may request the server's RSA key."),
    connector("driver.allowPublicKeyRetrieval", "true", MYSQL, PUBLIC_KEY, "Alias for database.allowPublicKeyRetrieval."),
    connector("database.sslMode", "", MYSQL, USE_SSL_MODE, "The driver's name for database.ssl.mode."),
    connector("database.useSSL", "", MYSQL, USE_SSL_MODE, "The driver's former switch for TLS."),
    connector("database.requireSSL", "", MYSQL, USE_SSL_MODE, "The driver's former switch for mandatory TLS."),
    connector("database.verifyServerCertificate", "", MYSQL, USE_SSL_MODE, "The driver's former switch for verifying the certificate."),
    connector("database.characterEncoding", "UTF-8", MYSQL, ALWAYS_UTF8, "Character set of the driver's connections."),
    connector("database.useUnicode", "true", MYSQL, ALWAYS_UTF8, "Whether the driver uses that character set."),

    // Databases and transactions to read.
    connector("database.include.list", "", MYSQL, Honoured, "Regular expressions that match the MySQL databases to capture.").with_exceptions(ONE_DATABASE),
    connector("database.exclude.list", "", MYSQL, Honoured, "Regular expressions that match MySQL databases to exclude.").with_exceptions(ONE_DATABASE),
    connector("database.whitelist", "", MYSQL, Renamed("database.include.list"), "Former name for database.include.list."),
    connector("database.blacklist", "", MYSQL, Renamed("database.exclude.list"), "Former name for database.exclude.list."),
    connector("database.server.id", "", BINLOG, Honoured, "Server ID with which outboxd reads the binlog. It must differ from that of the server, its replicas and all other readers. If not set, it is random."),
    connector("database.server.id.offset", "10000", BINLOG, NoEffect("a snapshot does not read the binlog"), "Offset of the server IDs for parallel snapshots."),
    connector("gtid.source.includes", ".*", BINLOG, OnlyDefault(ALL_TRANSACTIONS), "UUIDs of the origin servers whose transactions are read."),
    connector("gtid.source.excludes", "", BINLOG, OnlyDefault(ALL_TRANSACTIONS), "UUIDs of origin servers whose transactions are skipped."),
    connector("gtid.source.filter.dml.events", "true", BINLOG, NoEffect(ALL_TRANSACTIONS), "Whether those two lists also filter events."),
    connector("gtid.ignore.on.recovery", "false", BINLOG, Overruled("outboxd chooses between the file position and the GTIDs after comparing both with the server"), "Whether a restart uses the file position instead of the GTIDs."),
    connector("gtid.new.channel.position", "earliest", BINLOG, Overruled("the transactions of a new origin server are always read from the first"), "Where Debezium 1 starts to read a new origin server's transactions."),
    connector("binlog.buffer.size", "0", BINLOG, Better("rows that were rolled back are never sent"), "Number of events that Debezium holds back to detect a rollback."),
    connector("inconsistent.schema.handling.mode", "fail", BINLOG, Instead(EVENTS_NEVER_SKIPPED, USE_DEAD_LETTER), "Action to take for a row of a table whose columns are unknown."),
    connector("ddl.parser.type", "default", BINLOG, NoEffect("columns are read from the catalog, not from DDL"), "Parser for DDL statements."),
    connector("resolve.create.table.like.schema", "false", BINLOG, NoEffect("columns are read from the catalog, not from DDL"), "Whether Debezium looks up an unknown table that CREATE TABLE ... LIKE copies."),
    connector("binlog.metadata.based.schema", "false", BINLOG, NoEffect("outboxd needs no schema history, and uses the column names in the binlog whenever it has them"), "Whether Debezium takes the columns from the binlog instead of its schema history."),
    connector("include.query", "false", BINLOG, NoEffect("the event router does not send the source block, which would contain the statement"), "Whether change events include their SQL statement."),
    connector("min.row.count.to.stream.results", "1000", BINLOG, Better("a snapshot never holds a whole table in memory"), "Size from which a snapshot streams a table's rows."),

    // Value representation.
    connector("bigint.unsigned.handling.mode", "long", MYSQL, Honoured, "Representation of BIGINT UNSIGNED values: long, in which values from 2^63 are negative, or precise. If it is not set, outboxd's own mapping sends the number as it is."),
    connector("real.handling.mode", "double", MYSQL, Overruled("a REAL column has the type that the catalog shows, which is usually DOUBLE"), "Representation of REAL values: double or float."),
    connector("enable.time.adjuster", "true", MYSQL, Honoured, "Whether years below 100 are moved into the range 1970 to 2069. Polling and outboxd's own mapping move them only if this is set."),

    outboxd_option("outboxd.binlog.column.names", "", BINLOG, Honoured, "The columns that an outbox had in one transaction, if migrations have made them unknown. The error message gives the value to complete. It applies to that transaction only. Separate several entries with semicolons."),
];
