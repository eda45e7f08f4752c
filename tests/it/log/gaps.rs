//! A gap stays open until its events are proven delivered, or an operator closes it (rule R8).

mod detection;
mod false_alarms;
mod fixture;
mod forecast;
mod limits;
mod migrations;
mod old_server;
mod repair;
mod routine;
mod stores;
mod unknown;
