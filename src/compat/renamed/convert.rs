//! Former method names in `convert`.

use crate::convert::{Converter, Schema};

impl Converter {
    alias!(fn needs_facts => needs_column_metadata(self: &Self) -> bool);
}

impl Schema {
    alias!(fn explained => with_doc(self: Self, doc: &'static str) -> Schema);
}
