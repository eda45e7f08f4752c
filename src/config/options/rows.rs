//! Joins the option tables at compile time.

use super::known::KnownOption;
use super::row::OptionRow;
use super::{avro, mysql, table};

const TABLES: [&[OptionRow]; 5] = [
    table::GENERAL_ROWS,
    mysql::ROWS,
    avro::COMMON_ROWS,
    avro::CONFLUENT_ROWS,
    avro::APICURIO_ROWS,
];

/// The rows of all tables.
#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
pub(in crate::config) static ROWS: &[OptionRow] = &{
    const COUNT: usize =
        TABLES[0].len() + TABLES[1].len() + TABLES[2].len() + TABLES[3].len() + TABLES[4].len();
    let mut rows = [TABLES[0][0]; COUNT];
    let (mut index, mut table, mut start) = (0, 0, 0);
    while index < COUNT {
        if index - start == TABLES[table].len() {
            (table, start) = (table + 1, index);
        }
        rows[index] = TABLES[table][index - start];
        index += 1;
    }
    rows
};

/// All known options. Names and defaults follow Debezium 3.8 (`PostgresConnector.config()`,
/// `EventRouterConfigDefinition`), Kafka Connect 4.4 and librdkafka 2.16.
#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
pub static OPTIONS: &[KnownOption] = &{
    let mut options = [ROWS[0].option; ROWS.len()];
    let mut index = 1;
    while index < ROWS.len() {
        options[index] = ROWS[index].option;
        index += 1;
    }
    options
};
