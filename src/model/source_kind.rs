//! The kinds of source that a connector can read, and their names in Kafka Connect.

/// A database product and the method used to read its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SourceKind {
    /// PostgreSQL's write-ahead log.
    PostgresLog,
    /// Polled PostgreSQL tables.
    PostgresPoll,
    /// SQL Server's change tables.
    SqlServerCdc,
    /// Polled SQL Server tables.
    SqlServerPoll,
    /// MySQL's binary log.
    MySqlBinlog,
    /// Polled MySQL or MariaDB tables.
    MySqlPoll,
    /// A polled Cosmos DB container.
    Cosmos,
}

impl SourceKind {
    /// Every kind, in the order in which the manual lists them.
    pub(crate) const ALL: [Self; 7] = [
        Self::PostgresLog,
        Self::PostgresPoll,
        Self::SqlServerCdc,
        Self::SqlServerPoll,
        Self::MySqlBinlog,
        Self::MySqlPoll,
        Self::Cosmos,
    ];

    /// Returns the database product that this source reads.
    pub(crate) const fn database(self) -> DatabaseKind {
        match self {
            Self::PostgresLog | Self::PostgresPoll => DatabaseKind::Postgres,
            Self::SqlServerCdc | Self::SqlServerPoll => DatabaseKind::SqlServer,
            Self::MySqlBinlog | Self::MySqlPoll => DatabaseKind::MySql,
            Self::Cosmos => DatabaseKind::Cosmos,
        }
    }

    /// Returns the name used in messages and in the manual.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::PostgresLog => "PostgreSQL WAL",
            Self::PostgresPoll => "PostgreSQL polling",
            Self::SqlServerCdc => "SQL Server CDC",
            Self::SqlServerPoll => "SQL Server polling",
            Self::MySqlBinlog => "MySQL binlog",
            Self::MySqlPoll => "MySQL polling",
            Self::Cosmos => "Cosmos DB",
        }
    }

    /// Returns whether the source's loop can deliver exactly once.
    pub(crate) const fn supports_exactly_once(self) -> bool {
        matches!(self, Self::PostgresLog | Self::PostgresPoll)
    }
}

/// A database product. `connector.class` selects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DatabaseKind {
    Postgres,
    SqlServer,
    /// MySQL or MariaDB.
    MySql,
    Cosmos,
}

impl DatabaseKind {
    /// Returns the source for this database, with or without `outboxd.source.mode=poll`.
    pub(crate) const fn source(self, is_polled: bool) -> SourceKind {
        match (self, is_polled) {
            (Self::Postgres, false) => SourceKind::PostgresLog,
            (Self::Postgres, true) => SourceKind::PostgresPoll,
            (Self::SqlServer, false) => SourceKind::SqlServerCdc,
            (Self::SqlServer, true) => SourceKind::SqlServerPoll,
            (Self::MySql, false) => SourceKind::MySqlBinlog,
            (Self::MySql, true) => SourceKind::MySqlPoll,
            (Self::Cosmos, _) => SourceKind::Cosmos,
        }
    }

    /// Returns the name used in messages.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::SqlServer => "SQL Server",
            Self::MySql => "MySQL",
            Self::Cosmos => "Cosmos DB",
        }
    }

    /// Returns the `plugin` label of Debezium's metrics: the JMX domain without `debezium.`.
    pub(crate) const fn metrics_label(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::SqlServer => "sql_server",
            Self::MySql => "mysql",
            // Debezium has no such connector. The context headers use the same name.
            Self::Cosmos => "cosmosdb",
        }
    }

    /// Returns whether changes are read from a binlog, which has no capture job.
    pub(crate) const fn has_binlog(self) -> bool {
        matches!(self, Self::MySql)
    }

    /// Returns the syntax in which the SQL of a mapping is read.
    pub(super) const fn sql_syntax(self) -> SqlSyntax {
        match self {
            Self::Postgres => SqlSyntax::Postgres,
            Self::MySql => SqlSyntax::MySql,
            // The conditions of Cosmos DB never get here: they have a parser of their own.
            Self::SqlServer | Self::Cosmos => SqlSyntax::Transact,
        }
    }

    /// Returns the current connector class for this database.
    pub(crate) const fn class(self) -> ConnectorClass {
        match self {
            Self::Postgres => POSTGRES,
            Self::SqlServer => SQL_SERVER,
            Self::MySql => MYSQL,
            Self::Cosmos => COSMOS,
        }
    }
}

/// The rules for names, literals and dates in SQL.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SqlSyntax {
    Postgres,
    Transact,
    MySql,
}

/// A Kafka Connect connector that outboxd replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConnectorClass {
    /// The fully qualified name of the Java class.
    pub(crate) name: &'static str,
    /// The fully qualified name of the task class.
    pub(crate) task: &'static str,
    pub(crate) database: DatabaseKind,
}

const POSTGRES: ConnectorClass = ConnectorClass {
    name: "io.debezium.connector.postgresql.PostgresConnector",
    task: "io.debezium.connector.postgresql.PostgresConnectorTask",
    database: DatabaseKind::Postgres,
};
const SQL_SERVER: ConnectorClass = ConnectorClass {
    name: "io.debezium.connector.sqlserver.SqlServerConnector",
    task: "io.debezium.connector.sqlserver.SqlServerConnectorTask",
    database: DatabaseKind::SqlServer,
};
const MYSQL: ConnectorClass = ConnectorClass {
    name: "io.debezium.connector.mysql.MySqlConnector",
    task: "io.debezium.connector.mysql.MySqlConnectorTask",
    database: DatabaseKind::MySql,
};
const MARIADB: ConnectorClass = ConnectorClass {
    name: "io.debezium.connector.mariadb.MariaDbConnector",
    task: "io.debezium.connector.mariadb.MariaDbConnectorTask",
    database: DatabaseKind::MySql,
};
const COSMOS: ConnectorClass = ConnectorClass {
    name: "com.azure.cosmos.kafka.connect.CosmosSourceConnector",
    task: "com.azure.cosmos.kafka.connect.implementation.source.CosmosSourceTask",
    database: DatabaseKind::Cosmos,
};
/// The first generation of Microsoft's connector.
const COSMOS_V1: ConnectorClass = ConnectorClass {
    name: "com.azure.cosmos.kafka.connect.source.CosmosDBSourceConnector",
    task: "com.azure.cosmos.kafka.connect.source.CosmosDBSourceTask",
    database: DatabaseKind::Cosmos,
};

impl ConnectorClass {
    /// The property that selects the class.
    pub(crate) const KEY: &str = "connector.class";
    /// The class for MariaDB, whose tables can be polled but whose binlog cannot be read.
    pub(crate) const MARIADB: Self = MARIADB;
    pub(crate) const ALL: [Self; 6] = [POSTGRES, SQL_SERVER, MYSQL, MARIADB, COSMOS, COSMOS_V1];

    /// Finds a class by its name, with or without the package and, like Connect, the final `Connector`.
    pub(crate) fn find(name: &str) -> Option<Self> {
        let has_name = |class: &Self| Self::has_name(class.name, name);
        Self::ALL.into_iter().find(has_name)
    }

    /// Returns whether Kafka Connect accepts `name` for a plugin's class.
    pub(crate) fn has_name(class: &str, name: &str) -> bool {
        let simple = class.rsplit('.').next().unwrap_or(class);
        class == name || simple == name || simple.strip_suffix("Connector") == Some(name)
    }
}
