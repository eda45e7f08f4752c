//! Former method names in `config`.

use crate::config::{Environment, PropertyStatus};

impl Environment {
    alias!(fn is_of_server => is_debezium_server(self: &Self) -> bool);
    alias!(fn of_process => from_process() -> Environment);
}

impl PropertyStatus {
    alias!(const fn words => label(self: Self) -> &'static str);
}
