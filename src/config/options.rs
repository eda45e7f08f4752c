//! The table of known options, and lookup by key.

pub(super) mod avro;
pub(super) mod exactly_once;
pub(super) mod known;
mod lookup;
mod mysql;
pub(super) mod names;
mod registrable;
mod row;
pub(super) mod rows;
mod secrets;
mod table;

pub(super) use exactly_once::is_essential;
pub(super) use known::{KnownOption, PropertyStatus, Section, Status};
pub(super) use lookup::{
    ROLES, admin_login_key, candidates, client_name, find, is_login_key, is_login_name,
};
pub(super) use names::column_advice;
pub(super) use registrable::{Admission, admission};
pub(super) use row::{Effect, OptionRow, REMOVE_OPTION, source_names};
pub(super) use rows::{OPTIONS, ROWS};
pub(super) use secrets::{contains_password, is_address_with_login, is_secret, is_secret_variable};
pub(super) use table::MESSAGE_DECODER;
