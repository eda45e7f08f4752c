//! Joins the option tables at compile time.

use super::{OptionRow, avro, table};

const TABLES: [&[OptionRow]; 4] = [
    table::GENERAL_ROWS,
    avro::COMMON_ROWS,
    avro::CONFLUENT_ROWS,
    avro::APICURIO_ROWS,
];

/// The rows of all tables.
#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
pub(in crate::config) static ROWS: &[OptionRow] = &{
    const COUNT: usize = TABLES[0].len() + TABLES[1].len() + TABLES[2].len() + TABLES[3].len();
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
